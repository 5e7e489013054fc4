//! The text of a draft genesis. Members are added by editing the text, so that its comments and layout stay.

use crate::ceremony::card::PublicKeys;
use pbft_message::{Genesis, ServiceParameters};
use std::path::Path;
use toml::de::DeTable;

/// The first line of a new draft.
const DRAFT_HEADER: &str = "# Draft genesis: add members with pbft genesis add, edit the rest, then run pbft genesis finalise.";
/// The first line of a finalised genesis.
const FINAL_HEADER: &str = "# Finalised genesis: changing any value makes it the genesis of another cluster.";

/// The text of a draft without members.
pub fn empty() -> Result<String, toml::ser::Error> {
    let mut genesis = Genesis::new("", ServiceParameters::default(), Vec::new());
    // People edit this name, and may choose another service. Finalising the draft adds the versions.
    genesis.name = "cluster".into();
    with_header(DRAFT_HEADER, &genesis)
}

/// The text of a finalised genesis.
pub fn finalised(genesis: &Genesis) -> Result<String, toml::ser::Error> {
    with_header(FINAL_HEADER, genesis)
}

fn with_header(header: &str, genesis: &Genesis) -> Result<String, toml::ser::Error> {
    Ok(format!("{header}\n{}", toml::to_string_pretty(genesis)?))
}

/// Whether a cluster may depend on this file. Test networks and earlier releases write no header, so any valid genesis counts,
/// unless it is named `draft.toml`, or is marked as a draft and is not a home's genesis.
pub fn is_finalised(path: &Path, text: &str, genesis: &Genesis) -> bool {
    let is_of_home = path.ends_with("genesis.toml") && path.with_file_name("config.toml").exists();
    let is_draft = path.ends_with("draft.toml") || (text.contains(DRAFT_HEADER) && !is_of_home);
    text.contains(FINAL_HEADER) || (!is_draft && genesis.check().is_ok())
}

/// Whether the text is a valid genesis that is not marked as a draft. Release 0.1.0 marks neither drafts nor finalised files.
pub fn may_be_finalised(text: &str, genesis: &Genesis) -> bool {
    !text.contains(DRAFT_HEADER) && genesis.check().is_ok()
}

/// Adds a member at the end of `list`. Returns `None` if the text has no such list.
pub fn with_member(text: &str, list: &str, keys: PublicKeys) -> Option<String> {
    let document = DeTable::parse(text).ok()?;
    let (name, items) = document.get_ref().get_key_value(list)?;
    let (name, brackets) = (name.span(), items.span());
    let last_item = items.get_ref().as_array()?.last();
    let mut edited = text.to_owned();
    if text.get(name.end..)?.trim_start().starts_with('=') {
        // The list is written as `list = [...]`.
        let PublicKeys { signing_key, transport_key } = keys;
        let entry = format!("{{ signing_key = \"{signing_key}\", transport_key = \"{transport_key}\" }}");
        if let Some(item) = last_item {
            edited.insert_str(item.span().end, &format!(", {entry}"));
            return Some(edited);
        }
        if text.get(brackets.clone())?.contains('#') {
            edited.insert_str(brackets.start.saturating_add(1), &entry);
            return Some(edited);
        }
        let rest = text.get(brackets.end..)?;
        let rest = rest.strip_prefix("\r\n").or_else(|| rest.strip_prefix('\n')).unwrap_or(rest);
        edited = [text.get(..name.start)?, rest].concat();
    }
    let table = format!("{}\n[[{list}]]\n{keys}\n", if edited.ends_with('\n') { "" } else { "\n" });
    Some(edited + &if text.contains("\r\n") { table.replace('\n', "\r\n") } else { table })
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::PublicKey;

    #[test]
    fn a_member_is_added_to_a_list_in_any_style_and_the_rest_stays() {
        let keys = PublicKeys { signing_key: PublicKey::from_bytes([1; 32]), transport_key: PublicKey::from_bytes([2; 32]) };
        let table = format!("[[clients]]\n{keys}\n");
        let entry = format!("{{ signing_key = \"{}\", transport_key = \"{}\" }}", keys.signing_key, keys.transport_key);
        for (before, after) in [
            ("# a\nclients = []\n[service] # b".to_owned(), format!("# a\n[service] # b\n\n{table}")),
            ("clients = [] # none\n".to_owned(), format!(" # none\n\n{table}")),
            (format!("# a\n{table}[service]\n"), format!("# a\n{table}[service]\n\n{table}")),
            (table.replace('\n', "\r\n"), format!("{table}\n{table}").replace('\n', "\r\n")),
            ("clients = [ # none\n]\n".to_owned(), format!("clients = [{entry} # none\n]\n")),
            (format!("clients = [\n{entry}, # a\n]\n"), format!("clients = [\n{entry}, {entry}, # a\n]\n")),
        ] {
            assert_eq!(with_member(&before, "clients", keys), Some(after));
        }
    }
}
