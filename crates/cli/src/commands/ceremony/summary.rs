//! Prints the summary of a cluster file.

use pbft_admin::ceremony::summary::{Member, Summary};
use pbft_admin::ceremony::{ClusterFile, Role};
use pbft_os::command::output::{print_table, print_text, print_warning};
use pbft_text::escape;
use serde::Serialize;

const WORDS_PER_LINE: usize = 6;

#[derive(Serialize)]
pub struct Output {
    ok: bool,
    #[serde(flatten)]
    pub summary: Summary,
}

impl Output {
    pub fn of(file: &ClusterFile) -> Self {
        Self { ok: true, summary: Summary::of(file, &Vec::from_iter(pbft_node::built_in::names())) }
    }

    pub fn print(&self) {
        let Summary { description, members, warnings, words, .. } = &self.summary;
        description.iter().for_each(|line| print_text(&escape(line)));
        print_table(&["organisation", "role", "address", "key"], members.iter().map(row));
        warnings.iter().for_each(|warning| print_warning(warning));
        let words: Vec<&str> = words.split(' ').collect();
        let lines: Vec<String> = words.chunks(WORDS_PER_LINE).map(|line| line.join(" ")).collect();
        print_text(&format!("Every organisation must see the same words:\n\n    {}\n", lines.join("\n    ")));
    }
}

fn row(member: &Member) -> [String; 4] {
    let role = match (member.replica, member.role) {
        (Some(id), _) => format!("replica {id}"),
        (None, role) if member.listed => role.to_string(),
        (None, Role::Client) => "client, if admitted".to_owned(),
        (None, role) => format!("{role}, not admitted"),
    };
    let for_clients = member.client_address.as_ref().map(|address| format!(", clients {address}")).unwrap_or_default();
    let address = escape(&(member.address.clone().unwrap_or_default() + &for_clients));
    [member.organisation.clone().unwrap_or_else(|| "NO CARD".to_owned()), role, address, member.keys.signing_key.short()]
}
