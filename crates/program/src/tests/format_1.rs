//! Tests of the messages, limits and state of a cluster that has not migrated (R40).

use super::fixture::{chunks, client, configure, key, run, run_group, service, shown};
use crate::ProgramService;
use crate::lines::{Call, CallResult, Done, FromProgram};
use pbft_chunkmap::Error;
use pbft_message::Blobs;
use pbft_message::call::read_only;
use pbft_protocol::service::{Capabilities, OnDisk, Quota, Service};

fn keys(service: &ProgramService) -> Vec<String> {
    service.entries().unwrap().into_iter().map(|(key, _)| key).collect()
}

#[test]
fn r40_a_group_is_one_message() {
    let (mut service, lines) = service();
    configure(&mut service, 3, 2);
    let results = run_group(&mut service, &[Blobs::new(&["set b 1", "what"]), Blobs::new(&["set a 2"])]);
    assert_eq!(results, [vec!["ok", "!unknown"], vec!["ok"]]);
    let calls = r#"{"client":"C","operation":"set b 1"},{"client":"C","operation":"what"},{"client":"C","operation":"set a 2"}"#;
    assert_eq!(Vec::from_iter(lines.try_iter()), [format!(r#"{{"execute":{{"version":2,"time":5,"calls":[{calls}]}}}}"#)]);
    assert_eq!(service.entries().unwrap(), [("a".into(), "2".into()), ("b".into(), "1".into())]);
}

#[test]
fn r40_a_message_has_at_most_1024_calls() {
    let (mut service, lines) = service();
    assert_eq!(run_group(&mut service, &vec![Blobs::new(&["fill 1"]); 1025]), vec![["x"]; 1025]);
    assert_eq!(Vec::from_iter(lines.try_iter().map(|line| line.matches("fill").count())), [1024, 1]);
}

#[test]
fn r40_get_and_range_show_the_state() {
    let (mut service, _lines) = service();
    run(&mut service, &["set a 1", "set b 2", "set c 3", "set d 4"]);
    run(&mut service, &["remove b"]);
    for (question, answer) in [
        (r#"{"get":["a","b","","too long"]}"#, r#"{"values":["1",null,null,null]}"#),
        (r#"{"range":{"from":"","limit":9}}"#, r#"{"entries":[["a","1"],["c","3"]],"more":true}"#),
        (r#"{"range":{"from":"a","to":"c","limit":1}}"#, r#"{"entries":[["a","1"]],"more":false}"#),
        (r#"{"range":{"from":"c","limit":0}}"#, r#"{"entries":[["c","3"]],"more":true}"#),
        (r#"{"range":{"from":"d","to":"a","limit":1}}"#, r#"{"entries":[],"more":false}"#),
    ] {
        assert_eq!(run(&mut service, &[question]), [answer]);
    }
}

#[test]
fn r40_only_the_call_that_passes_a_limit_is_refused() {
    for (operation, refusal) in [
        ("set  1", "!a key is empty or too long"),
        ("set 12345 1", "!a key is empty or too long"),
        ("set k 123456789", "!a value is too long"),
        ("fill 167", "!the result is too large"),
        ("huge", "!the result and the writes are too large"),
    ] {
        let (mut service, lines) = service();
        assert_eq!(run(&mut service, &["set a 1", operation, "set 1234 12345678"]), ["ok", refusal, "ok"]);
        assert_eq!(keys(&service), ["1234", "a"]);
        let forgets = lines.try_iter().map(|line| line.contains(r#""forget":true"#));
        assert_eq!(Vec::from_iter(forgets), [false, true, false, true, true]);
    }
}

#[test]
fn r40_a_refusal_always_has_room() {
    let (mut service, _lines) = service();
    assert_eq!(run(&mut service, &["fill 168", "set  1"]), ["x".repeat(168), "!the result is too large".to_owned()]);
    assert_eq!(run(&mut service, &["set a 1"; 7]), [""; 0]);
    assert_eq!(keys(&service), [""; 0]);
}

#[test]
fn r40_the_state_may_not_grow_beyond_the_quota() {
    let (mut service, _lines) = service();
    service.set_quota(2 * 66);
    assert_eq!(run(&mut service, &["set a 1", "set b 2", "set c 3"]), ["ok", "ok", "!the state would exceed its quota"]);
    service.set_quota(1);
    assert_eq!(run(&mut service, &["set a 9", "remove b"]), ["ok", "ok"]);
    assert_eq!(service.usage().unwrap().bytes, 66);
}

#[test]
fn r40_only_the_total_of_an_outcome_counts_towards_the_quota() {
    let (mut service, _lines) = service();
    service.set_quota(2 * 66);
    run(&mut service, &["set y 1", "set z 2"]);
    assert_eq!(run(&mut service, &["set a 1", "set y 3", "remove x", "remove z"]), ["ok"; 4]);
    assert_eq!(run(&mut service, &["set y 33"]), ["!the state would exceed its quota"]);
    assert_eq!(keys(&service), ["a", "y"]);
    assert_eq!(service.usage().unwrap().bytes, 2 * 66);
}

#[test]
fn r40_each_call_names_its_own_client() {
    let clients = [client(), client(), key(2), client()];
    let calls = Call::list(clients.map(|sender| (Some(sender), Call::default())));
    assert_eq!(Vec::from_iter(calls.into_iter().map(|call| call.client)), clients.map(|sender| sender.0.to_string()));
}

#[test]
fn r40_the_program_gets_only_text_and_a_read_never_writes() {
    let (mut service, lines) = service();
    let operations = [b"\xff".to_vec(), read_only(b"\xc0"), read_only(b"set a 1")];
    let not_text = "!the operation is not UTF-8";
    assert_eq!(run(&mut service, &operations), [not_text, not_text, "!the operation is not a read"]);
    assert_eq!(Vec::from_iter(lines.try_iter()), [r#"{"read":{"version":1,"calls":[{"client":"C","operation":"set a 1"}]}}"#]);
}

#[test]
fn r40_an_unordered_read_answers_the_first_operations_in_one_message() {
    let (service, lines) = service();
    let operations = Blobs::new(&["fill 1", "fill 2", "set a 1", "fill 3"].map(|text| read_only(text.as_bytes())));
    assert_eq!(shown(&service.as_reads().unwrap().read(client(), &operations, 100).results), ["x", "xx"]);
    assert_eq!(shown(&service.as_reads().unwrap().read(client(), &operations, 2).results), ["x"]);
    assert_eq!(shown(&service.as_reads().unwrap().read(client(), &Blobs::new(&["fill 1"]), 100).results), [""; 0]);
    assert_eq!(lines.try_iter().count(), 2);
}

#[test]
fn r40_a_restored_service_continues_with_the_same_chunks() {
    let write = |service: &mut ProgramService, step: u32| {
        run(service, &[format!("set {} {step}", step * 7 % 300), format!("remove {}", step * 11 % 300)]);
    };
    let (mut original, _lines) = service();
    let (mut copy, lines) = service();
    (0..500).for_each(|step| write(&mut original, step));
    let saved = chunks(&original);
    copy.restore(saved.clone()).unwrap();
    original.changed_chunks();
    for step in 500..1000 {
        write(&mut original, step);
        write(&mut copy, step);
    }
    assert_eq!(chunks(&copy), chunks(&original));
    assert_eq!(copy.usage(), original.usage());
    assert!(lines.recv().unwrap().contains(r#""forget":true"#));
    let changed = original.changed_chunks();
    for (index, chunk) in (0..).zip(chunks(&original)) {
        assert!(changed.contains(&index) || chunk == saved.get(index as usize).cloned().unwrap_or_default(), "chunk {index}");
    }
}

#[test]
fn r40_the_first_chunk_has_the_format_and_the_used_bytes() {
    let (mut service, _lines) = service();
    run(&mut service, &["set a 1"]);
    let mut saved = chunks(&service);
    assert_eq!(saved[0], [1, 0, 0, 0, 66, 0, 0, 0, 0, 0, 0, 0]);
    saved[0][0] = 3;
    assert_eq!(service.restore(saved).unwrap_err().reason, "it is not the state of a program");
}

#[test]
fn r40_a_breach_of_the_protocol_is_a_failure_without_effect() {
    let many_keys = FromProgram::Get(vec![String::new(); 1025]).line();
    for (line, mistake) in [
        (r#"{"done":{"results":[],"writes":{"a":"1"}}}"#, "a done must have one result for each call"),
        (r#"{"done":{"results":[null]}}"#, "only a read may have the result null"),
        (r#"{"hello":{"protocol":1,"service":"test","version":1}}"#, "it sent a second hello"),
        (many_keys.as_str(), "a get names too many keys"),
    ] {
        let (mut service, lines) = service();
        run(&mut service, &[line]);
        run(&mut service, &["set a 1"]);
        let expected = format!("at sequence number 7, the program broke the protocol: {mistake}");
        assert_eq!(service.storage_failure(), Some(Error::Service(expected)));
        assert_eq!((keys(&service).len(), lines.try_iter().count()), (0, 1));
    }
}

#[test]
fn r40_a_read_that_writes_is_a_failure() {
    let (service, _lines) = service();
    let operations = Blobs::new(&[read_only(br#"{"done":{"results":[{"ok":""}],"writes":{"a":"1"}}}"#)]);
    assert_eq!(service.as_reads().unwrap().read(client(), &operations, 100).results.len(), 0);
    let expected = "during a read, the program broke the protocol: a read must not write";
    assert_eq!(service.storage_failure(), Some(Error::Service(expected.to_owned())));
}

#[test]
fn r40_unknown_fields_are_ignored() {
    let line = r#"{"id":1,"done":{"results":[{"ok":"a","x":2}],"writes":null,"y":3}}"#;
    let done = Done { results: vec![Some(CallResult::Ok("a".to_owned()))], ..Done::default() };
    assert_eq!(FromProgram::parse(line).unwrap(), FromProgram::Done(done));
}

#[test]
fn r40_a_line_has_no_character_that_another_language_takes_for_its_end() {
    let (mut service, lines) = service();
    run(&mut service, &["é\u{85}\u{2028}\u{2029}"]);
    let call = r#"{"client":"C","operation":"é\u0085\u2028\u2029"}"#;
    assert_eq!(lines.recv().unwrap(), format!(r#"{{"execute":{{"version":1,"time":5,"calls":[{call}]}}}}"#));
}

#[test]
fn r40_a_program_without_the_version_in_effect_is_a_failure() {
    let (mut service, _lines) = service();
    configure(&mut service, 3, 3);
    run(&mut service, &["set a 1"]);
    let expected = "at sequence number 7, the program has version 2, but the cluster runs version 3: upgrade it";
    assert_eq!(service.storage_failure(), Some(Error::Service(expected.to_owned())));
}
