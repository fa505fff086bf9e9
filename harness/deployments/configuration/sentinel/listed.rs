//! Places the servers of an input that lists its hosts. Nothing is assumed here.

use params::SpecError;

use super::super::{NoteKind, hosts};
use super::directive::{Directive, File, Program};
use super::topology::{Server, Topology};

impl<'a> Topology<'a> {
    /// The server to which an address in the files leads.
    fn file_at(&self, program: Program, (host, port): &(String, u16)) -> Option<&'a File> {
        let mut files = self.files(program);
        // A name for several pods is meant for the primary.
        files.sort_by_key(|file| file.replica_of().is_some());
        let has_name = |file: &File| file.host.has_name(host) || file.own_hosts().contains(host);
        let has_port = |file: &File| {
            [file.port(), file.announced_port()].contains(port)
                || file.host.published.contains(port)
        };
        if files.iter().any(|file| has_name(file)) {
            return files
                .into_iter()
                .find(|file| has_name(file) && has_port(file));
        }
        // Any other host may be the machine on which the containers run.
        let is_on_machine = |file: &&File| {
            (file.host.published.contains(port) && !hosts::is_loopback(host))
                || (file.host.shares_network && file.port() == *port)
        };
        files.retain(is_on_machine);
        files.first().copied().filter(|_| files.len() == 1)
    }

    fn node_with(&self, file: &File) -> Option<usize> {
        let is_own = |server: Server<'_>| server.file.number == file.number;
        self.nodes
            .iter()
            .position(|node| node.server(file.program).is_some_and(is_own))
    }

    pub(super) fn place_listed(&mut self) -> Result<(), SpecError> {
        let address = self.monitor.address().unwrap_or_default();
        let Some(primary) = self.file_at(Program::Redis, &address) else {
            return Err(self
                .monitor
                .setting
                .error(format!(
                    "the sentinels monitor {}:{}, which is none of these Redis servers",
                    address.0, address.1
                ))
                .help("correct that address, or also name the primary's host"));
        };
        let mut files = self.files.clone();
        files.sort_by_key(|file| {
            (
                file.number != primary.number,
                file.program == Program::Sentinel,
                file.number,
            )
        });
        for file in files {
            let is_free = |at: &usize| {
                let node = &self.nodes[*at];
                node.server(file.program).is_none()
                    && node
                        .server(Program::Redis)
                        .is_some_and(|other| other.file.host == file.host)
            };
            let node = (0..self.nodes.len())
                .find(is_free)
                .unwrap_or_else(|| self.add_node());
            self.nodes[node]
                .hosts
                .push(hosts::canonical(&file.host.names[0]));
            self.put(node, file);
        }
        let lines = Vec::from_iter(
            self.files
                .clone()
                .into_iter()
                .flat_map(|file| &file.directives),
        );
        for line in lines.into_iter().filter(|line| {
            line.group()
                .is_none_or(|group| group == self.monitor.arg(0))
        }) {
            self.learn_address(line);
        }
        Ok(())
    }

    /// Records by which address a line knows another server.
    fn learn_address(&mut self, line: &Directive) {
        let Some(address) = line.address() else {
            return;
        };
        let program = if line.name == "sentinel known-sentinel" {
            Program::Sentinel
        } else {
            Program::Redis
        };
        let Some(node) = self
            .file_at(program, &address)
            .and_then(|file| self.node_with(file))
        else {
            if program == Program::Sentinel {
                self.note(NoteKind::Warning, format!("The sentinels remember one at {}:{}, which was not among the servers. If it no longer exists, it still counts towards the majority until you run SENTINEL RESET. If it does, name its host too.", address.0, address.1));
            }
            return;
        };
        self.nodes[node].aliases.push((program, address.clone()));
        if !self.nodes[node].hosts.contains(&address.0) {
            self.nodes[node].hosts.push(address.0);
        }
    }
}
