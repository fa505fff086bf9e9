//! The products that can be copied.

use super::etcd::Etcd;
use super::nats::Nats;
use super::patroni::Patroni;
use super::product::Product;
use super::program::Program;
use super::sentinel::Sentinel;
use super::zookeeper::ZooKeeper;

/// In the order of [`Program`].
pub static PRODUCTS: &[&dyn Product] = &[&Patroni, &Etcd, &ZooKeeper, &Sentinel, &Nats];

pub fn product_of(program: Program) -> &'static dyn Product {
    let found = PRODUCTS
        .iter()
        .find(|product| product.name() == program.product());
    *found.expect("every program has a product")
}
