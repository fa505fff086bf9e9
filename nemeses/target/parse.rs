//! Parses the text of a target, and explains what is wrong with it.

use super::{
    Between, FLAPPING, LEADERS_ZONE, LinkTarget, NodeTarget, ONE_ZONE, ROLES, Roster, SHAPES,
    Shape, Target, TargetKind, WhichZone, ZONE, Zones,
};
use crate::error::Error;

const BETWEEN_ZONES: &str = "between zones";

impl Target {
    /// Parses a target of this kind, and validates it against the roster.
    pub(crate) fn parse(
        text: &str,
        kind: TargetKind,
        fault: &'static str,
        roster: &Roster,
        zones: &Zones,
    ) -> Result<Target, Error> {
        let no_target = |why: &str| Error::Target {
            fault,
            target: text.to_owned(),
            why: why.to_owned(),
        };
        let parser = TargetParser {
            text,
            roster,
            zones,
        };
        let target = parser.parse_target().map_err(|error| {
            let names = Vec::from_iter(zones.keys().map(|name| format!("`{ZONE}{name}`")));
            match (text.contains("zone"), names.join(", ")) {
                (false, _) => error,
                (true, none) if none.is_empty() => no_target("the cell has no `zones`"),
                (true, names) => no_target(&format!(
                    "expected {names}, `{LEADERS_ZONE}`, `{ONE_ZONE}` or `{BETWEEN_ZONES}`"
                )),
            }
        })?;
        let target = match (target, kind) {
            (Target::Links { .. }, TargetKind::Nodes) => {
                return Err(no_target("expected nodes, found links"));
            }
            (Target::Links { flapping: true, .. }, TargetKind::Links) => {
                return Err(no_target("only `cut` supports flapping"));
            }
            (Target::Nodes(nodes), TargetKind::Links | TargetKind::FlappingLinks) => {
                Target::Links {
                    links: LinkTarget::Apart(nodes),
                    flapping: false,
                }
            }
            (target, _) => target,
        };
        target
            .check_enough_nodes(roster)
            .map_err(|error| Error::MatchesNothing {
                target: text.to_owned(),
                why: error.to_string(),
            })?;
        Ok(target)
    }
}

impl NodeTarget {
    /// Parses a node selector: a role or node names.
    pub(crate) fn parse(text: &str, roster: &Roster) -> Result<NodeTarget, Error> {
        let zones = &Zones::new();
        let parser = TargetParser {
            text,
            roster,
            zones,
        };
        (parser.parse_nodes(text)).ok_or_else(|| parser.unknown_target_error(text))
    }
}

struct TargetParser<'a> {
    text: &'a str,
    roster: &'a Roster,
    zones: &'a Zones,
}

impl TargetParser<'_> {
    fn parse_target(&self) -> Result<Target, Error> {
        let text = self.text.trim();
        if let Some(rest) = text.strip_prefix(FLAPPING)
            && (rest.is_empty() || rest.starts_with(' '))
        {
            let links = match rest.trim() {
                "" => LinkTarget::Shape(Shape::Partial),
                rest => self
                    .parse_links(rest)
                    .ok_or_else(|| self.unknown_target_error(rest))?,
            };
            return Ok(Target::Links {
                links,
                flapping: true,
            });
        }
        if let Some(nodes) = self.parse_nodes(text) {
            return Ok(Target::Nodes(nodes));
        }
        let links = self
            .parse_links(text)
            .ok_or_else(|| self.unknown_target_error(text))?;
        Ok(Target::Links {
            links,
            flapping: false,
        })
    }

    fn parse_nodes(&self, text: &str) -> Option<NodeTarget> {
        if let Some((_, role)) = ROLES.iter().find(|(word, _)| *word == text) {
            return Some(role.clone());
        }
        if let Some(Ok(number @ 1..)) = text.strip_prefix("follower ").map(str::parse::<u8>) {
            return Some(NodeTarget::NthFollower(number.into()));
        }
        let names: Vec<String> = text.split(',').map(|name| name.trim().to_owned()).collect();
        let distinct = (1..names.len()).all(|at| !names[..at].contains(&names[at]));
        let known = names.iter().all(|name| self.roster.has_node(name));
        (known && distinct)
            .then_some(NodeTarget::Named(names))
            .or_else(|| self.parse_role_target(text))
            .or_else(|| self.parse_group_target(text))
            .or_else(|| self.parse_zone_target(text))
    }

    fn parse_zone_target(&self, text: &str) -> Option<NodeTarget> {
        let which = match text {
            LEADERS_ZONE => WhichZone::OfLeader,
            ONE_ZONE => WhichZone::Any,
            _ => {
                let name = text.strip_prefix(ZONE)?;
                WhichZone::Named(self.zones.get_key_value(name)?.0.clone())
            }
        };
        (!self.zones.is_empty()).then(|| NodeTarget::Zone(which, self.zones.clone()))
    }

    /// The links between every two zones.
    fn links_between_zones(&self) -> Option<LinkTarget> {
        let zone =
            |name: &String| NodeTarget::Zone(WhichZone::Named(name.clone()), self.zones.clone());
        let pairs = self.zones.keys().flat_map(|from| {
            let later = self.zones.keys().filter(move |to| from < *to);
            later.map(|to| Between {
                from: zone(from),
                to: zone(to),
                both_ways: true,
            })
        });
        (!self.zones.is_empty()).then(|| LinkTarget::Between(pairs.collect()))
    }

    /// Parses `leader of GROUP` or `follower of GROUP`. Groups are unknown before the run, so any
    /// word is accepted unless it is a role or ends in `-NODE`, which denotes a link.
    fn parse_group_target(&self, text: &str) -> Option<NodeTarget> {
        let (word, group) = text.split_once(" of ")?;
        let is_word = !group.is_empty() && !group.contains([' ', ',', '>']);
        let is_link = group
            .match_indices('-')
            .any(|(at, _)| self.parse_nodes(&group[at + 1..]).is_some());
        match word {
            _ if !is_word || is_link || self.parse_role_target(group).is_some() => None,
            "leader" => Some(NodeTarget::LeaderOf(group.to_owned())),
            "follower" => Some(NodeTarget::FollowerOf(group.to_owned())),
            _ => None,
        }
    }

    fn parse_role_target(&self, text: &str) -> Option<NodeTarget> {
        use NodeTarget::{All, Majority, Minority, One};
        let (word, role) = text.split_once(" of ").unwrap_or(("all", text));
        let part = [One, Minority, Majority, All]
            .into_iter()
            .find(|part| part.to_string() == word)?;
        let exists = self
            .roster
            .non_server_nodes_with_roles()
            .any(|(_, other)| other == role);
        exists.then(|| NodeTarget::OfRole(Box::new(part), role.to_owned()))
    }

    fn parse_links(&self, text: &str) -> Option<LinkTarget> {
        if text == BETWEEN_ZONES {
            return self.links_between_zones();
        }
        if let Some((_, shape, _)) = SHAPES.iter().find(|(name, ..)| *name == text) {
            return Some(LinkTarget::Shape(*shape));
        }
        if let Some(nodes) = self.parse_nodes(text) {
            return Some(LinkTarget::Apart(nodes));
        }
        let list: Option<Vec<Between>> = text
            .split(',')
            .map(|part| self.parse_link_pair(part.trim()))
            .collect();
        list.map(LinkTarget::Between)
    }

    /// Parses `a>b` or `a-b`. Names may contain `-`, so every possible split is tried.
    fn parse_link_pair(&self, text: &str) -> Option<Between> {
        text.match_indices(['>', '-']).find_map(|(at, sign)| {
            let from = self.parse_nodes(text[..at].trim())?;
            let to = self.parse_nodes(text[at + 1..].trim())?;
            Some(Between {
                from,
                to,
                both_ways: sign == "-",
            })
        })
    }

    fn unknown_target_error(&self, part: &str) -> Error {
        let words = ROLES.iter().map(|(word, _)| *word);
        let shapes = SHAPES.iter().map(|(name, ..)| *name);
        let all = words
            .chain(shapes)
            .chain([FLAPPING])
            .chain(self.roster.names());
        let mut all: Vec<&str> = all.collect();
        all.extend(
            self.roster
                .non_server_nodes_with_roles()
                .filter(|(node, role)| node != role)
                .map(|(_, role)| role),
        );
        all.dedup();
        let known = |piece: &str| piece == "of" || all.contains(&piece);
        let suggest = |piece: &str| params::closest(piece, all.iter().copied());
        // In a link or a list, report the unknown part. Names may contain `-`, so split there last.
        let coarse = part.split(['>', ',', ' ']);
        let fine = part.split(['>', '-', ',', ' ']);
        let pieces = std::iter::once(part)
            .chain(coarse)
            .chain(fine)
            .map(str::trim);
        let unknown_words: Vec<&str> = pieces
            .filter(|piece| !piece.is_empty() && !known(piece))
            .collect();
        let probable = unknown_words.iter().find(|piece| suggest(piece).is_some());
        let culprit = *probable.or(unknown_words.get(1)).unwrap_or(&part);
        // If every word is known, do not suggest the reported word itself.
        let others = all.iter().copied().filter(|&name| name != culprit);
        params::Error::unknown("target", culprit, others).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_roster() -> Roster {
        let names = |list: &[&str]| list.iter().map(|&name| name.to_owned()).collect();
        Roster {
            servers: names(&["n1", "n2", "n3"]),
            clients: names(&["c1", "c-2"]),
            others: names(&["vault"]),
        }
    }

    fn parse(text: &str, kind: TargetKind) -> Result<Target, Error> {
        Target::parse(text, kind, "test", &sample_roster(), &Zones::new())
    }

    #[test]
    fn targets_round_trip_through_display() {
        for text in [
            "leader",
            "holder",
            "n1",
            "n1,n3",
            "c-2",
            "all",
            "clients",
            "vault",
            "waiter",
            "one of clients",
        ] {
            assert_eq!(parse(text, TargetKind::Nodes).unwrap().to_string(), text);
        }
        for text in [
            "n1>n2",
            "n1-n2,n2>n3",
            "leader-n1",
            "n1-leader",
            "c-2-n1",
            "c-2>vault",
            "clients>leader",
            "one of clients-leader",
            "all-all",
            "hub",
            "halves",
            "leader-minority",
            "majority-ring",
            "one-way",
            "n1,n2",
            "holder",
            "flapping partial",
            "flapping n1-n3",
        ] {
            let target = parse(text, TargetKind::FlappingLinks).unwrap();
            assert!(matches!(target, Target::Links { .. }), "{text}");
            assert_eq!(target.to_string(), text);
        }
    }

    #[test]
    fn flapping_defaults_to_the_partial_shape() {
        let target = parse("flapping", TargetKind::FlappingLinks).unwrap();
        assert_eq!(target.to_string(), "flapping partial");
    }

    #[test]
    fn unknown_targets_come_with_a_suggestion() {
        for (text, says) in [
            ("leeder", "unknown target `leeder`; did you mean `leader`?"),
            ("n1-leadr", "unknown target `leadr`; did you mean `leader`?"),
            ("halvs", "did you mean `halves`?"),
            ("flapping bridg", "did you mean `bridge`?"),
            ("n1>n33", "did you mean `n3`?"),
            (
                "n1>nowhere",
                "unknown target `nowhere`; known: leader, follower, ",
            ),
            ("", "unknown target"),
            ("n1>", "unknown target"),
        ] {
            let error = parse(text, TargetKind::FlappingLinks)
                .unwrap_err()
                .to_string();
            assert!(error.contains(says), "{text}: {error}");
        }
    }

    #[test]
    fn a_target_of_the_wrong_kind_is_refused() {
        let error = parse("n1>n2", TargetKind::Nodes).unwrap_err();
        assert!(matches!(error, Error::Target { .. }), "{error}");
        let error = parse("flapping", TargetKind::Links).unwrap_err();
        assert!(
            error.to_string().contains("only `cut` supports flapping"),
            "{error}"
        );
    }

    #[test]
    fn an_unmatchable_target_is_not_reported_as_unknown() {
        let single_server = Roster::with_size(1, 0);
        for text in [
            "follower", "minority", "holder", "clients", "halves", "bridge", "n1", "all",
        ] {
            let error = Target::parse(
                text,
                TargetKind::Links,
                "cut",
                &single_server,
                &Zones::new(),
            )
            .unwrap_err();
            assert!(
                matches!(error, Error::MatchesNothing { .. }),
                "{text}: {error}"
            );
        }
        let error = parse("n1-n1", TargetKind::Links).unwrap_err();
        assert!(matches!(error, Error::MatchesNothing { .. }), "{error}");
    }
}
