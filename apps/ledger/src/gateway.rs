//! The gateway: batches the entries of a node's clients into requests, and returns their receipts.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{LiteMap, NodeId, limits};
use bft::Batch;
use bytes::Bytes;
use crypto::{Digest, KeyError, Keyring, SigningKey};

use crate::clients::{Clients, SignedEntry};
use crate::machine::{Executed, Ledger, Unfit};
use crate::request::{Author, Request};
use crate::serials::SERIAL_WINDOW;

// The window of serials must cover all requests in flight, including those of the node's previous start.
const _: () = assert!(limits::LEDGER_REQUESTS_IN_FLIGHT_MAX as u64 <= SERIAL_WINDOW / 2);

/// Why an entry is refused. Nothing has changed then.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AppendError {
    /// The entry is too large.
    #[error("an entry has at most {} bytes", limits::LEDGER_ENTRY_MAX_BYTES)]
    TooLarge,
    /// Too many entries are queued: try again later.
    #[error("too many entries wait to be appended")]
    Busy,
    /// The client's key is invalid or weak.
    #[error("the client's key: {0}")]
    Key(KeyError),
    /// The signature does not match this client, entry, sequence and group.
    #[error("the signature is not one of this client for this sequence or expiry, entry and group")]
    Signature,
    /// The request would have no effect.
    #[error(transparent)]
    Unfit(Unfit),
    /// An equal request of the client is already pending.
    #[error("this request of the client is on its way already")]
    UnderWay,
}

/// The receipt for an appended entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt<T> {
    /// The client.
    pub client: T,
    /// The position of the entry.
    pub position: u64,
    /// The head of the hash chain at this position.
    pub head: Digest,
}

/// The serial of a request whose first entry names the end of an earlier ledger. All others begin at 2³² + 1,
/// so no client can make a node sign one.
pub const LINK_SERIAL: u64 = 1;

/// The pending entries of a node's clients; `T` identifies a client.
///
/// All queued entries are combined into one request with a single signature. While one is in flight,
/// the next is only sent if it is large, so under load each of them contains more entries.
#[derive(Debug)]
pub struct Gateway<T> {
    id: NodeId,
    next_serial: u64,
    /// Whether the next request has [`LINK_SERIAL`].
    is_link_next: bool,
    waiting: VecDeque<(T, Bytes)>,
    /// Each request with its clients, by serial.
    in_flight: LiteMap<u64, (Vec<T>, Bytes)>,
    /// Requests that clients have signed themselves.
    clients: Clients<T>,
}

impl<T> Gateway<T> {
    /// The gateway of a node. `epoch` is the number of its starts: it must be higher than ever before, and
    /// below 2^32.
    pub fn new(id: NodeId, epoch: u64) -> Gateway<T> {
        let next_serial = (epoch << 32) + 1;
        let waiting = VecDeque::new();
        let in_flight = LiteMap::new();
        Gateway {
            id,
            next_serial,
            is_link_next: false,
            waiting,
            in_flight,
            clients: Clients::new(),
        }
    }

    /// Queues an entry that its client has signed.
    ///
    /// # Errors
    /// If it is refused; then nothing has changed.
    pub fn submit(
        &mut self,
        client: T,
        signed: SignedEntry,
        ledger: &Ledger,
    ) -> Result<(), AppendError> {
        self.clients.submit(client, signed, ledger)
    }

    /// Queues an entry.
    ///
    /// # Errors
    /// If it is refused; then nothing has changed.
    pub fn append(&mut self, client: T, entry: Bytes) -> Result<(), AppendError> {
        if entry.len() > limits::LEDGER_ENTRY_MAX_BYTES {
            return Err(AppendError::TooLarge);
        }
        if self.waiting.len() >= limits::LEDGER_WAITING_MAX {
            return Err(AppendError::Busy);
        }
        self.waiting.push_back((client, entry));
        Ok(())
    }

    /// Queues the entry that names the end of an earlier ledger. Returns false if others came first.
    pub fn append_link(&mut self, client: T, entry: Bytes) -> bool {
        let is_queued = self.waiting.is_empty()
            && self.in_flight.is_empty()
            && self.append(client, entry).is_ok();
        self.is_link_next |= is_queued;
        is_queued
    }

    /// The next request to propose, if any entries are queued and not too many requests are in flight.
    pub fn poll_request(&mut self, key: &SigningKey, keyring: &Keyring) -> Option<Bytes> {
        if let Some(request) = self.clients.poll() {
            return Some(request);
        }
        if self.in_flight.len() >= limits::LEDGER_REQUESTS_IN_FLIGHT_MAX
            || !self.in_flight.is_empty() && !self.has_many()
        {
            return None;
        }
        let (mut clients, mut entries) = (Vec::new(), Vec::new());
        let mut room = limits::LEDGER_REQUEST_MAX_BYTES;
        while entries.len() < limits::LEDGER_REQUEST_MAX_ENTRIES
            && let Some((client, entry)) =
                self.waiting.pop_front_if(|(_, entry)| entry.len() <= room)
        {
            room -= entry.len();
            clients.push(client);
            entries.push(entry);
        }
        if entries.is_empty() {
            return None;
        }
        let serial =
            if core::mem::take(&mut self.is_link_next) { LINK_SERIAL } else { self.next_serial };
        self.next_serial += 1;
        let request =
            Request { author: Author::Gateway(self.id), serial, entries }.seal(key, keyring);
        self.in_flight.insert(serial, (clients, request.clone()));
        Some(request)
    }

    /// Whether the queued entries fill a quarter of a request.
    fn has_many(&self) -> bool {
        4 * self.waiting.len() >= limits::LEDGER_REQUEST_MAX_ENTRIES
            || 4 * self.waiting.iter().map(|it| it.1.len()).sum::<usize>()
                >= limits::LEDGER_REQUEST_MAX_BYTES
    }

    /// The epoch has ended without the requests in flight: their entries are queued again.
    pub fn give_all_back(&mut self) {
        while let Some(request) = self.in_flight.last().map(|(_, (_, request))| request.clone()) {
            self.give_back(&request);
        }
        self.clients.give_all_back();
    }

    /// The request was not accepted: its entries are queued again for a later one.
    pub fn give_back(&mut self, request: &Bytes) {
        let Ok(Request { author, serial, entries }) = Request::read(request) else { return };
        if author != Author::Gateway(self.id) {
            return self.clients.give_back((author, serial), request.clone());
        }
        let (clients, _) = self.in_flight.remove(&serial).unwrap_or_default();
        clients.into_iter().zip(entries).rev().for_each(|pair| self.waiting.push_front(pair));
    }

    /// A request was executed. Returns the receipts for its clients, if it came from this node.
    pub fn handle_executed(&mut self, executed: &Executed) -> Vec<Receipt<T>> {
        let clients = match executed.author {
            Author::Gateway(id) if id == self.id => {
                self.in_flight.remove(&executed.serial).map(|it| it.0)
            }
            Author::Gateway(_) => return Vec::new(), // Its serials are its own.
            Author::Client(_) | Author::Once { .. } => {
                self.clients.handle_executed(executed).map(|one| Vec::from([one]))
            }
        };
        let positions = executed.first..;
        let receipts = clients.unwrap_or_default().into_iter().zip(positions).zip(&executed.heads);
        receipts
            .map(|((client, position), head)| Receipt { client, position, head: *head })
            .collect()
    }

    /// A batch was executed, and all its [`Executed`] have been handled. Returns the clients that had signed
    /// a request which was not executed again, because it had been executed before.
    pub fn handle_refused(&mut self, batch: &Batch) -> Vec<T> {
        self.clients.handle_refused(batch)
    }

    /// The state of another replica has replaced this one's, so the outcome of all requests in flight is
    /// unknown. Returns their clients, which will get no receipts.
    pub fn forget_in_flight(&mut self) -> impl Iterator<Item = T> {
        let in_flight =
            core::mem::take(&mut self.in_flight).into_iter().flat_map(|(_, (all, _))| all);
        in_flight.chain(self.clients.forget())
    }

    /// Drops all queued entries, and returns their clients, which must be told.
    pub fn forget_waiting(&mut self) -> impl Iterator<Item = T> {
        let waiting = core::mem::take(&mut self.waiting).into_iter().map(|(client, _)| client);
        waiting.chain(self.clients.forget_waiting())
    }

    /// Drops all entries, queued or in flight, and returns their clients.
    pub fn forget_all(&mut self) -> impl Iterator<Item = T> {
        let waiting = core::mem::take(&mut self.waiting).into_iter().map(|(client, _)| client);
        let in_flight =
            core::mem::take(&mut self.in_flight).into_iter().flat_map(|(_, (all, _))| all);
        waiting.chain(in_flight).chain(self.clients.forget())
    }

    /// Number of queued entries, and of those in flight.
    pub fn depth(&self) -> (usize, usize) {
        let (waiting, in_flight) = self.clients.depth();
        let entries: usize = self.in_flight.values().map(|it| it.0.len()).sum();
        (waiting + self.waiting.len(), in_flight + entries)
    }
}

#[cfg(test)]
mod tests {
    use bft::Sequence;

    use super::*;
    use crate::clients::Nonce;
    use crate::machine::Ledger;
    use crate::request::tests::{id, key, keyring, of_client};
    use crate::serials::Stale;

    fn number(author: Author) -> u16 {
        let Author::Gateway(id) = author else { panic!("{author:?}") };
        id.get()
    }

    /// A client's own request is proposed unchanged and only once. The client gets its result even if another
    /// node was faster, or if the request was ordered twice.
    #[test]
    fn what_a_client_signs_is_ordered_as_it_is() {
        let mut gateway = gateway(1);
        let mut ledger = Ledger::new(keyring());
        let request = |serial| of_client(70, serial, b"mine");
        let signed = |serial: u64| {
            let sealed = request(serial).seal(&key(70), &keyring());
            let signature = crypto::Signature(sealed[sealed.len() - 64..].try_into().unwrap());
            let client = key(70).verifying_key().to_bytes();
            let entry = Bytes::from_static(b"mine");
            SignedEntry { client, nonce: Nonce::Sequence(serial), entry, signature }
        };
        for (client, serial) in [(1, 1), (2, 2), (3, 3)] {
            gateway.submit(client, signed(serial), &ledger).unwrap();
        }
        assert_eq!(gateway.submit(9, signed(1), &ledger), Err(AppendError::UnderWay));
        let forged = SignedEntry { nonce: Nonce::Sequence(4), ..signed(5) };
        assert_eq!(gateway.submit(9, forged, &ledger), Err(AppendError::Signature));
        let weak = SignedEntry { client: [0; 32], ..signed(5) };
        assert_eq!(gateway.submit(9, weak, &ledger), Err(AppendError::Key(KeyError::Weak)));
        let first = gateway.poll_request(&key(2), &keyring()).unwrap();
        assert_eq!(first, request(1).seal(&key(70), &keyring()));
        gateway.give_back(&first);
        let again = gateway.poll_request(&key(2), &keyring()).unwrap();
        assert_eq!((again, gateway.depth()), (first.clone(), (2, 1)));
        // The third request is proposed by another node.
        let batch = Batch::new(vec![first.clone(), request(3).seal(&key(70), &keyring())]);
        let executed = ledger.apply(Sequence(1), &batch);
        let told = executed.iter().flat_map(|one| gateway.handle_executed(one));
        assert_eq!(
            told.map(|one| (one.client, one.position)).collect::<Vec<_>>(),
            [(1, 1), (3, 2)]
        );
        assert_eq!((gateway.handle_refused(&batch), gateway.depth()), (vec![], (1, 0)));
        let stale = AppendError::Unfit(Unfit::Stale(Stale::Repeated));
        assert_eq!(gateway.submit(9, signed(1), &ledger), Err(stale));
        // The second request is first ordered through another node, and then again through this one.
        let second = gateway.poll_request(&key(2), &keyring()).unwrap();
        let mut other = ledger.clone();
        other.apply(Sequence(2), &Batch::new(vec![second.clone()]));
        let batch = Batch::new(vec![second]);
        assert!(other.apply(Sequence(3), &batch).is_empty());
        assert_eq!((gateway.handle_refused(&batch), gateway.depth()), (vec![2], (0, 0)));
    }

    fn gateway(epoch: u64) -> Gateway<usize> {
        Gateway::new(id(2), epoch)
    }

    /// All queued entries are combined into one request. Later ones go into the next, and each client gets
    /// its position.
    #[test]
    fn entries_that_wait_share_a_signature() {
        let mut gateway = gateway(1);
        let mut ledger = Ledger::new(keyring());
        assert!(gateway.poll_request(&key(2), &keyring()).is_none(), "nothing waits");
        for client in 0..5 {
            gateway.append(client, Bytes::from(vec![client as u8])).unwrap();
        }
        let request = gateway.poll_request(&key(2), &keyring()).unwrap();
        assert_eq!((gateway.depth(), Request::read(&request).unwrap().entries.len()), ((0, 5), 5));
        let executed = ledger.apply(Sequence(1), &Batch::new(vec![request]));
        let receipts = gateway.handle_executed(&executed[0]);
        assert_eq!(receipts.iter().map(|one| one.client).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
        assert_eq!((receipts[4].position, receipts[4].head), (5, ledger.head()));
        assert!(gateway.handle_executed(&executed[0]).is_empty(), "once");
    }

    #[test]
    fn few_requests_are_under_way_and_each_within_its_limits() {
        let mut gateway = gateway(1);
        let entry = Bytes::from(vec![0; limits::LEDGER_ENTRY_MAX_BYTES]);
        let mut requests = Vec::new();
        for client in 0..limits::LEDGER_WAITING_MAX {
            gateway.append(client, entry.clone()).unwrap();
        }
        assert_eq!(gateway.append(0, entry.clone()), Err(AppendError::Busy));
        assert_eq!(
            gateway.append(0, [&entry[..], b"x"].concat().into()),
            Err(AppendError::TooLarge)
        );
        while let Some(request) = gateway.poll_request(&key(2), &keyring()) {
            assert!(request.len() <= limits::BFT_REQUEST_MAX_BYTES);
            requests.push(request);
        }
        assert_eq!(requests.len(), limits::LEDGER_REQUESTS_IN_FLIGHT_MAX);
        let depth = gateway.depth();
        gateway.give_back(&requests[0]);
        assert_eq!(gateway.depth().0, depth.0 + Request::read(&requests[0]).unwrap().entries.len());
        let again = Request::read(&gateway.poll_request(&key(2), &keyring()).unwrap()).unwrap();
        assert!(again.serial > requests.len() as u64, "a serial is never used again");
    }

    /// Requests from a previous start of the node are not confused with those of this one.
    #[test]
    fn starts_are_told_apart() {
        let (mut before, mut after) = (gateway(1), gateway(2));
        before.append(1, Bytes::from_static(b"old")).unwrap();
        after.append(2, Bytes::from_static(b"new")).unwrap();
        let requests =
            [&mut before, &mut after].map(|one| one.poll_request(&key(2), &keyring()).unwrap());
        let executed = Ledger::new(keyring()).apply(Sequence(1), &Batch::new(requests.to_vec()));
        assert!(after.handle_executed(&executed[0]).is_empty());
        assert_eq!(after.handle_executed(&executed[1])[0].client, 2);
    }

    /// Requests of different gateways are not confused, even if their serials are equal.
    #[test]
    fn gateways_are_told_apart() {
        let mut gateways = [Gateway::new(id(1), 1), Gateway::new(id(2), 1)];
        let mut ledger = Ledger::new(keyring());
        let requests: Vec<Bytes> = (0..2)
            .map(|at: u16| {
                let gateway = &mut gateways[usize::from(at)];
                gateway.append(at, Bytes::from(vec![at as u8])).unwrap();
                gateway.poll_request(&key(at + 1), &keyring()).unwrap()
            })
            .collect();
        for executed in ledger.apply(Sequence(1), &Batch::new(requests)) {
            let receipts: Vec<_> =
                gateways.iter_mut().flat_map(|one| one.handle_executed(&executed)).collect();
            assert_eq!(receipts.len(), 1);
            assert_eq!(
                (receipts[0].client + 1, receipts[0].position),
                (number(executed.author), executed.first)
            );
        }
    }
}
