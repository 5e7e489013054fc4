//! Shows the two outcomes of a call.

use pbft_message::round::is_failure;
use pbft_os::command::output::print_text;
use pbft_program::lines::CallResult;
use pbft_program::trial::{Difference, Outcome};

/// Only the JSON output has longer texts and more writes.
const SHOWN_CHARACTERS: usize = 200;
const SHOWN_WRITES: usize = 10;

/// `names` are those of the two runs.
pub fn show_difference(difference: &Difference, [first, second]: [&str; 2]) {
    print_text(&format!("line {}: {}", difference.line, quoted(&difference.call)));
    show_outcome(first, &difference.first, &difference.second);
    show_outcome(second, &difference.second, &difference.first);
}

/// Shows the result, and the writes, events and timers that `other` does not have.
fn show_outcome(run: &str, outcome: &Outcome, other: &Outcome) {
    match &outcome.result {
        CallResult::Ok(result) => print_text(&format!("{run}: result {}", quoted(result))),
        CallResult::Refused(reason) if is_failure(reason) => print_text(&format!("{run}: failed {}", quoted(reason))),
        CallResult::Refused(reason) => print_text(&format!("{run}: refused {}", quoted(reason))),
    }
    let differing = outcome.writes.iter().filter(|(key, value)| other.writes.get(*key) != Some(value));
    for (key, value) in differing.take(SHOWN_WRITES) {
        match value {
            Some(value) => print_text(&format!("  writes {} = {}", quoted(key), quoted(value))),
            None => print_text(&format!("  deletes {}", quoted(key))),
        }
    }
    for event in outcome.events.iter().filter(|_| outcome.events != other.events).take(SHOWN_WRITES) {
        print_text(&format!("  emits {}: {}", quoted(&event.topic), quoted(&event.text)));
    }
    let differing = outcome.timers.iter().filter(|(name, timer)| other.timers.get(*name) != Some(timer));
    for (name, timer) in differing.take(SHOWN_WRITES) {
        match timer {
            Some(timer) => print_text(&format!("  schedules {} at {}: {}", quoted(name), timer.time, quoted(&timer.operation))),
            None => print_text(&format!("  cancels {}", quoted(name))),
        }
    }
}

fn quoted(text: &str) -> String {
    let shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
    if shown == text { format!("{shown:?}") } else { format!("{shown:?}... ({} bytes)", text.len()) }
}
