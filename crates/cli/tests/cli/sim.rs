//! Tests `pbft sim --play`.

use crate::harness::{path, pbft};

#[test]
fn an_option_for_seeds_is_refused_with_the_program_that_has_it() {
    let outcome = pbft(&["sim", "--seeds", "1"]);
    assert_eq!(outcome.code, 2);
    assert!(outcome.stderr.contains("the program pbft-sim runs seeds"), "{outcome:?}");
}

#[test]
fn a_trace_is_played_as_editors_save_it_and_a_mistake_names_its_line() {
    let recorded = include_str!("../../../../docs/traces/06-view-change.txt");
    let commands: String = recorded.lines().filter(|line| !line.starts_with('|')).map(|line| format!("{line}\r\n")).collect();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("trace.txt");
    std::fs::write(&file, format!("\u{feff}{commands}")).unwrap();
    let outcome = pbft(&["sim", "--play", path(&file)]);
    assert_eq!((outcome.code, outcome.text().trim_end()), (0, recorded.trim_end()));

    std::fs::write(&file, "# \u{1b}[2J\ndeliver\n").unwrap();
    assert_eq!(pbft(&["sim", "--play", path(&file)]).text().trim_end(), "# \\u{1b}[2J\ndeliver");

    std::fs::write(&file, "deliver\ncrash 9\n").unwrap();
    let outcome = pbft(&["sim", "--play", path(&file), "-o", "json"]);
    assert_eq!(outcome.code, 3);
    assert!(outcome.json()["error"].to_string().contains("trace.txt: line 2: there is no replica 9: use 0 to 3"), "{outcome:?}");
}
