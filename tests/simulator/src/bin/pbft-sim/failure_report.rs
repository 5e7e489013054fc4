//! Formats the detailed explanation of a failed seed.

use pbft_simulator::Violation;

/// Number of lines shown from the end of the trace.
const TAIL_LINES: usize = 40;
/// The plan fields included in the report.
const KEY_PLAN_FIELDS: [&str; 8] = ["replicas", "parameters", "liars", "lost", "lying_clients", "network", "trouble", "safety"];

/// Formats the violated invariant, the seed's plan, the last events and the replay command. `location` is the source location
/// of a panic, if there was one.
pub fn render(seed: u64, violation: &Violation, lines: &[String], location: Option<String>, replay: &str) -> String {
    let mut text = vec![format!("Seed {seed} failed: {}", violation.invariant.name())];
    text.push(format!("  invariant  {}", violation.invariant));
    text.push(format!("  observed   {}", violation.detail));
    text.extend(location.map(|location| format!("  panicked   {location}")));
    let (plan, events) = lines.split_first().map_or(("", lines), |(plan, events)| (plan.as_str(), events));
    text.push("\nPlan for this seed (main fields):".to_owned());
    text.extend(summarise_plan(plan).into_iter().map(|field| format!("  {field}")));
    let is_routine = |line: &str| line.contains("  heartbeat ") || line.ends_with(" wakes") || line.ends_with("  step");
    let relevant: Vec<&String> = events.iter().filter(|line| !is_routine(line)).collect();
    let before = relevant.len().saturating_sub(TAIL_LINES);
    text.push(format!("\nLast events (heartbeats and {before} earlier lines omitted):"));
    text.extend(relevant.into_iter().skip(before).cloned());
    text.push(format!("\nReplay:      {replay}\nFull trace:  {replay} --trace FILE\n"));
    text.join("\n")
}

/// Extracts the key fields from a pretty-printed plan, one line per field. A single-line plan is returned whole.
fn summarise_plan(plan: &str) -> Vec<String> {
    if plan.lines().count() == 1 {
        return vec![plan.trim_start().to_owned()];
    }
    let mut fields: Vec<String> = Vec::new();
    for line in plan.lines().skip(1) {
        match line.strip_prefix("    ") {
            Some(field) if field.starts_with(|first: char| first.is_ascii_lowercase()) => fields.push(field.to_owned()),
            Some(more) => {
                if let Some(field) = fields.last_mut() {
                    field.push(' ');
                    field.push_str(more.trim());
                }
            }
            None => {}
        }
    }
    let is_important = |field: &String| KEY_PLAN_FIELDS.iter().any(|name| field.split(':').next() == Some(name));
    fields.retain(is_important);
    fields.iter().map(|field| field.trim_end_matches(',').replace(", }", " }").replace("( ", "(").replace(", )", ")")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_simulator::Invariant;

    const PLAN: &str = "0.000 ms  Plan {\n    replicas: 4,\n    keys: 3,\n    liars: {\n        2: Lie {\
        \n            strategy: Mute,\n        },\n    },\n    network: (\n        1,\n        9,\n    ),\n    safety: 1.5s,\n}";

    #[test]
    fn the_report_has_the_plan_the_last_events_and_the_replay_command() {
        let violation = Violation { invariant: Invariant::Agreement, detail: "replica 1 has a, another one b".to_owned() };
        let lines = std::iter::once(PLAN.to_owned()).chain((1..=100).map(|line| format!("line {line}")));
        let lines: Vec<String> =
            lines.chain(["9 ms  1 wakes".to_owned(), "9 ms  1 -> 2  heartbeat view 0 number 1".to_owned()]).collect();
        let text = render(43, &violation, &lines, Some("replica.rs:7:9".to_owned()), "pbft-sim --seed 43 --replicas 4");
        for part in [
            "Seed 43 failed: agreement\n",
            &violation.invariant.to_string(),
            "replica 1 has a, another one b",
            "panicked   replica.rs:7:9\n",
            "  replicas: 4\n  liars: { 2: Lie { strategy: Mute } }\n  network: (1, 9)\n  safety: 1.5s\n",
            "and 60 earlier lines omitted):\nline 61\n",
            "\nline 100\n\nReplay:      pbft-sim --seed 43 --replicas 4\n",
            "  pbft-sim --seed 43 --replicas 4 --trace FILE\n",
        ] {
            assert!(text.contains(part), "{part:?} is not in {text}");
        }
        assert!(!text.contains("keys") && !text.contains("line 60\n"));
        assert!(!render(1, &violation, &[], None, "").contains("panicked"));
    }
}
