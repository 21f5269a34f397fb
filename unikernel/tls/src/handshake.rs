//! Drives rustls through a handshake, and takes the keys from it afterwards.
//!
//! A connection of rustls takes 2 to 3 KB. Its interface for kernels leaves only the keys and their schedule.

use alloc::vec::Vec;

use crypto::Random;
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::kernel::KernelConnection;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{AlertDescription, CommonState, Error, ProtocolVersion};

use crate::Certificate;
use crate::provider::with_random;
use crate::records::{Protection, Version};
use crate::session::Buffers;

/// A connection in its handshake.
pub(crate) enum Side {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// The key schedule, from which the next keys are derived.
enum Schedule {
    Server(KernelConnection<ServerConnectionData>),
    Client(KernelConnection<ClientConnectionData>),
}

/// What one call of rustls has done.
struct Step {
    /// The number of bytes at the front of the input that rustls no longer needs.
    discard: usize,
    /// Whether rustls has more to do without new input.
    has_more: Result<bool, Error>,
}

/// The keys of an established connection.
pub(crate) struct Keys {
    pub(crate) sending: Protection,
    pub(crate) receiving: Protection,
    /// `None` in TLS 1.2, which has the same keys to the end.
    schedule: Option<Schedule>,
    /// The size of the peer's certificates, of which rustls keeps a copy with the schedule.
    pub(crate) chain_bytes: usize,
}

impl Side {
    fn state(&self) -> &CommonState {
        match self {
            Side::Server(connection) => connection,
            Side::Client(connection) => connection,
        }
    }

    /// Processes all whole records. Returns whether the handshake is over.
    pub(crate) fn advance(
        &mut self,
        buffers: &mut Buffers,
        random: &mut Random,
    ) -> Result<bool, Error> {
        let mut step = |side: &mut Side| {
            let Buffers { input, plain, output } = buffers;
            let Step { discard, has_more } = match side {
                Side::Server(it) => follow(it.process_tls_records(input), plain, output),
                Side::Client(it) => follow(it.process_tls_records(input), plain, output),
            };
            input.drain(..discard);
            has_more
        };
        with_random(random, || {
            loop {
                match step(self) {
                    Ok(true) => {}
                    Ok(false) => return Ok(!self.state().is_handshaking()),
                    Err(error) => {
                        // Writes the alert, which may follow other messages.
                        while self.state().wants_write() && step(self) == Ok(true) {}
                        return Err(error);
                    }
                }
            }
        })
    }

    /// The certificates that the peer has shown, beginning with its own.
    pub(crate) fn peer(&self) -> Vec<Certificate> {
        let chain = self.state().peer_certificates().unwrap_or_default();
        chain.iter().map(|it| Certificate(it.to_vec())).collect()
    }

    /// Ends the use of rustls, once the handshake is over.
    pub(crate) fn into_keys(self) -> Result<Keys, Error> {
        let version = match self.state().protocol_version() {
            Some(ProtocolVersion::TLSv1_2) => Version::Tls12,
            _ => Version::Tls13,
        };
        let chain = self.state().peer_certificates().filter(|_| version == Version::Tls13);
        let chain_bytes = chain.unwrap_or_default().iter().map(|it| it.len()).sum();
        let (secrets, schedule) = match self {
            Side::Server(it) => it
                .dangerous_into_kernel_connection()
                .map(|(secrets, rest)| (secrets, Schedule::Server(rest))),
            Side::Client(it) => it
                .dangerous_into_kernel_connection()
                .map(|(secrets, rest)| (secrets, Schedule::Client(rest))),
        }?;
        Ok(Keys {
            sending: Protection::of(version, secrets.tx),
            receiving: Protection::of(version, secrets.rx),
            schedule: (version == Version::Tls13).then_some(schedule),
            chain_bytes,
        })
    }
}

/// Does what rustls asks for.
fn follow<Data>(
    UnbufferedStatus { discard, state }: UnbufferedStatus<'_, '_, Data>,
    plain: &mut Vec<u8>,
    output: &mut Vec<u8>,
) -> Step {
    let has_more = state.and_then(|state| match state {
        ConnectionState::EncodeTlsData(mut data) => {
            if let Err(EncodeError::InsufficientSize(needed)) = data.encode(&mut []) {
                let start = output.len();
                output.resize(start + needed.required_size, 0);
                data.encode(&mut output[start..]).map_err(|_| Error::EncryptError)?;
            }
            Ok(true)
        }
        ConnectionState::TransmitTlsData(data) => {
            data.done();
            Ok(true)
        }
        ConnectionState::ReadTraffic(mut traffic) => {
            while let Some(record) = traffic.next_record() {
                plain.extend_from_slice(record?.payload);
            }
            Ok(true)
        }
        ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => Ok(false),
        _ => Err(Error::AlertReceived(AlertDescription::CloseNotify)),
    });
    Step { discard, has_more }
}

impl Keys {
    /// Whether handshake messages may still follow, such as the one that announces a new key.
    pub(crate) fn is_tls13(&self) -> bool {
        self.schedule.is_some()
    }

    /// Whether the peer may offer to resume the session.
    pub(crate) fn takes_tickets(&self) -> bool {
        matches!(self.schedule, Some(Schedule::Client(_)))
    }

    pub(crate) fn update_sending(&mut self) -> Result<(), Error> {
        let secrets = match self.schedule.as_mut().ok_or(Error::EncryptError)? {
            Schedule::Server(it) => it.update_tx_secret(),
            Schedule::Client(it) => it.update_tx_secret(),
        };
        self.sending = Protection::of(Version::Tls13, secrets?);
        Ok(())
    }

    pub(crate) fn update_receiving(&mut self) -> Result<(), Error> {
        let secrets = match self.schedule.as_mut().ok_or(Error::DecryptError)? {
            Schedule::Server(it) => it.update_rx_secret(),
            Schedule::Client(it) => it.update_rx_secret(),
        };
        self.receiving = Protection::of(Version::Tls13, secrets?);
        Ok(())
    }
}
