//! Enumerates and draws the partial partitions of a cluster, up to symmetry around the leader.

use std::f64::consts::TAU;

use maud::{Html, html};
use serde::{Deserialize, Serialize};

/// The links that are cut in both directions. Server 0 is the leader.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Shape(Vec<[usize; 2]>);

fn links(servers: usize) -> Vec<[usize; 2]> {
    (0..servers)
        .flat_map(|from| (from + 1..servers).map(move |to| [from, to]))
        .collect()
}

fn subsets<T: Copy>(all: &[T]) -> impl Iterator<Item = Vec<T>> {
    (1..1_u32 << all.len()).map(|mask| {
        (0..all.len())
            .filter(|at| mask >> at & 1 == 1)
            .map(|at| all[at])
            .collect()
    })
}

/// Each order of the servers in which the leader is first.
fn orders(servers: usize) -> Vec<Vec<usize>> {
    (1..servers).fold(vec![vec![0]], |orders, next| {
        let insert = |order: Vec<usize>| {
            (1..=next).map(move |at| [&order[..at], &[next], &order[at..]].concat())
        };
        orders.into_iter().flat_map(insert).collect()
    })
}

/// All shapes of three servers. Of more, those in which the leader reaches no majority, and another server does.
pub fn all(servers: usize) -> Vec<Shape> {
    let orders = orders(servers);
    let mut shapes = Vec::from_iter(subsets(&links(servers)).map(Shape));
    shapes.retain(|it| {
        servers == 3
            || !it.reaches_majority(0, servers)
                && (1..servers).any(|other| it.reaches_majority(other, servers))
    });
    shapes.retain(|it| orders.iter().all(|order| *it <= it.renumbered(order)));
    shapes.sort_by_key(|shape| (!shape.has_connected_majority(servers), shape.0.len()));
    shapes
}

impl Shape {
    fn renumbered(&self, order: &[usize]) -> Shape {
        let ends = self.0.iter().map(|link| link.map(|it| order[it]));
        let mut cuts = Vec::from_iter(ends.map(|[a, b]| [a.min(b), a.max(b)]));
        cuts.sort_unstable();
        Shape(cuts)
    }

    fn reaches_majority(&self, server: usize, servers: usize) -> bool {
        2 * self.0.iter().filter(|it| it.contains(&server)).count() < servers
    }

    /// Whether all servers of some majority reach each other.
    pub fn has_connected_majority(&self, servers: usize) -> bool {
        let is_connected = |group: &[usize]| {
            !self
                .0
                .iter()
                .any(|link| link.iter().all(|it| group.contains(it)))
        };
        subsets(&Vec::from_iter(0..servers))
            .any(|group| 2 * group.len() > servers && is_connected(&group))
    }

    /// Which majority is left, in words.
    pub fn majority(&self, servers: usize) -> &'static str {
        if self.reaches_majority(0, servers) {
            "the leader keeps a majority"
        } else if self.has_connected_majority(servers) {
            "another majority is fully connected"
        } else if (1..servers).any(|it| self.reaches_majority(it, servers)) {
            "a majority is connected only through one server"
        } else {
            "there is no majority"
        }
    }

    /// The target of the fault that makes this shape.
    pub fn target(&self) -> String {
        let name = |server| match server {
            0 => "leader".to_owned(),
            number => format!("follower {number}"),
        };
        Vec::from_iter(self.0.iter().map(|link| link.map(name).join("-"))).join(",")
    }

    /// The servers in a circle, with a solid line for each link that works.
    pub fn drawing(&self, servers: usize) -> Html {
        let place = |server: usize| {
            let angle = TAU * server as f64 / servers as f64;
            [45.0 + 34.0 * angle.sin(), 45.0 - 34.0 * angle.cos()].map(|it| it.round() as i64)
        };
        html! {
            svg role="img" aria-label={ "cut of " (self.target()) } viewBox="0 0 90 86" style="width: 90px; min-width: 90px; font-size: 11px" {
                @for link in links(servers) {
                    @let [from, to] = link.map(place);
                    @let style = if self.0.contains(&link) { "stroke: var(--bad); stroke-dasharray: 1 4" } else { "stroke: currentColor; stroke-width: 2" };
                    line x1=(from[0]) y1=(from[1]) x2=(to[0]) y2=(to[1]) style=(style) {}
                }
                @for server in 0..servers {
                    @let [x, y] = place(server);
                    circle cx=(x) cy=(y) r="9" fill="Canvas" stroke="currentColor" {}
                    text x=(x) y=(y + 4) text-anchor="middle" fill="CanvasText" { @if server == 0 { "L" } @else { (server) } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_servers_have_five_shapes_and_five_have_twenty_six() {
        let counts = |servers| {
            [true, false].map(|wanted| {
                all(servers)
                    .iter()
                    .filter(|it| it.has_connected_majority(servers) == wanted)
                    .count()
            })
        };
        assert_eq!(counts(3), [4, 1]);
        assert_eq!(counts(5), [12, 14]);
        assert_eq!(
            all(5)[0].target(),
            "leader-follower 1,leader-follower 2,leader-follower 3"
        );
    }
}
