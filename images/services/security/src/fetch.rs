//! One request to an outside server. It goes through the node's proxy as the call of a container does, which
//! resolves the name and does TLS.

use alloc::format;
use alloc::string::String;
use core::net::SocketAddr;

use acme::{Failure, Reader, Request, Response};
use service::{StreamId, Streams};

/// The proxy does not look at the address.
const FROM: SocketAddr =
    SocketAddr::new(core::net::IpAddr::V4(core::net::Ipv4Addr::UNSPECIFIED), 0);

pub(crate) struct Fetch {
    pub(crate) stream: StreamId,
    pub(crate) is_closed: bool,
    /// The request, until the proxy has connected.
    request: Option<String>,
    unsent: String,
    reader: Reader,
}

impl Fetch {
    pub(crate) fn begin(
        Request { url, text }: Request,
        streams: &mut dyn Streams,
    ) -> Result<Fetch, Failure> {
        let stream = streams
            .connect_locally(FROM, mesh::MESH_PORT)
            .ok_or("the node has too many connections")?;
        let unsent = format!(
            "CONNECT {}:{} HTTP/1.1\r\n{}: outside-tls\r\n\r\n",
            url.host,
            url.port,
            proxy::CALL_FIELD
        );
        Ok(Fetch {
            stream,
            is_closed: false,
            request: Some(text),
            unsent,
            reader: Reader::default(),
        })
    }

    /// Sends and receives what is possible. Returns the response once it is complete.
    pub(crate) fn advance(
        &mut self,
        streams: &mut dyn Streams,
    ) -> Result<Option<&Response>, Failure> {
        let mut stream = streams.get(self.stream);
        let mut result = Ok(());
        stream.receive(|bytes| {
            result = self.reader.receive(bytes);
            bytes.len()
        });
        result?;
        if let Some(answer) = self.reader.head()
            && let Some(request) = self.request.take()
        {
            if answer.status != 200 {
                return Err(answer
                    .field(proxy::ERROR_FIELD)
                    .unwrap_or("the node is overloaded")
                    .into());
            }
            self.unsent = request;
            self.reader = Reader::default();
        }
        self.unsent.drain(..stream.send(self.unsent.as_bytes()));
        let has_ended = stream.is_finished();
        match self.reader.complete(has_ended) {
            None if has_ended || self.is_closed => {
                Err("the authority has closed the connection too early".into())
            }
            response => Ok(response),
        }
    }
}
