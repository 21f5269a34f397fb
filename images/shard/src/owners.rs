//! Which processor a frame belongs to. The rule never changes while a node runs, and all processors apply it
//! alone, so a connection needs no entry in any shared table.

use alloc::boxed::Box;
use alloc::vec::Vec;

use net::host::{EPHEMERAL_PORTS, Ownership};
use netio::limits::INDIRECTION_ENTRIES;
use netio::{Core, FlowKey, MICROSOFT_KEY, Toeplitz};

use crate::Layout;

const TCP: u8 = 6;
/// If the first processor has no shard, it opens its connections from every fourth port.
const FIRST_PORT_EVERY: u16 = 4;

/// The rule.
#[derive(Clone, Debug)]
pub(crate) struct Owners {
    mac: [u8; 6],
    hash: Toeplitz,
    table: [Core; INDIRECTION_ENTRIES],
    /// The ports on which only the first processor listens.
    unsharded: Vec<u16>,
    includes_first: bool,
}

impl Owners {
    pub(crate) fn new(layout: &Layout, mac: [u8; 6], unsharded: Vec<u16>) -> Owners {
        let (hash, table) = (Toeplitz::new(&MICROSOFT_KEY), layout.table());
        Owners { mac, hash, table, unsharded, includes_first: layout.includes_first }
    }

    /// The owner of a received frame that has this flow.
    pub(crate) fn of_frame(&self, frame: &[u8], flow: Option<&FlowKey>) -> usize {
        flow.filter(|_| frame.starts_with(&self.mac)).map_or(0, |flow| self.of_flow(flow))
    }

    fn of_flow(&self, flow: &FlowKey) -> usize {
        let is_tcp = flow.protocol == TCP && flow.destination.is_ipv4();
        let Some((_, port)) = flow.ports.filter(|_| is_tcp) else { return 0 };
        let is_of_first = !self.includes_first
            && EPHEMERAL_PORTS.contains(&port)
            && port.is_multiple_of(FIRST_PORT_EVERY);
        if is_of_first || self.unsharded.contains(&port) {
            return 0;
        }
        self.table[self.hash.hash_flow(flow) as usize % INDIRECTION_ENTRIES].0.into()
    }

    /// For the stack of a processor.
    pub(crate) fn ownership(&self, processor: usize) -> Ownership {
        let owners = self.clone();
        Box::new(move |flow| owners.of_flow(flow) == processor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flow(from: u16, to: u16) -> FlowKey {
        let (source, destination) = ([10, 77, 0, 254].into(), [10, 77, 0, 1].into());
        FlowKey { source, destination, protocol: TCP, ports: Some((from, to)) }
    }

    #[test]
    fn every_processor_has_its_part_of_the_clients_and_ports_for_its_own_connections() {
        for (shards, processors) in [(2, 2), (2, 3), (4, 5), (7, 7), (16, 64)] {
            let layout = Layout::choose(shards, processors, 8 << 30, 4_096).unwrap();
            let owners = Owners::new(&layout, [2; 6], vec![6_379]);
            let count = |processor, flow: &dyn Fn(u16) -> FlowKey| {
                EPHEMERAL_PORTS.filter(|port| owners.of_flow(&flow(*port)) == processor).count()
            };
            for processor in 0..=layout.workers {
                let percent = count(processor, &|port| flow(port, 8_080)) * shards * 100
                    / EPHEMERAL_PORTS.len();
                let has_shard = processor > 0 || layout.includes_first;
                assert!(
                    if has_shard { (90..=110).contains(&percent) } else { percent == 0 },
                    "{percent}"
                );
                assert!(
                    count(processor, &|port| flow(3_000, port))
                        >= 2 * layout.budget.connections.min(1_024)
                );
            }
            assert_eq!(count(0, &|port| flow(port, 6_379)), EPHEMERAL_PORTS.len());
            assert_eq!(
                count(0, &|port| FlowKey { protocol: 17, ..flow(port, 8_080) }),
                EPHEMERAL_PORTS.len()
            );
            assert_eq!(
                owners.of_frame(&[4; 60], Some(&flow(50_001, 8_080))),
                0,
                "it is for another machine"
            );
        }
    }
}
