//! `reckon console`: serves the web console on a loopback port, and relays its requests with the kubeconfig's identity.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use uuid::Uuid;
use web::Site;
use web::loopback::{Guard, status};

use crate::connection::Connection;
use crate::output;
use crate::rest::{AUDIT_ID, Client, RequestError, ResponseBody};
use crate::signal::shutdown_signal;

/// The same for everyone, so that a link works for a colleague who also runs this command.
const DEFAULT_PORT: u16 = 6480;
const CONNECTIONS_MAX: usize = 128;
/// As on a server. A confirmation grows with the objects of its restore.
const BODY_BYTES_MAX: usize = 3 << 20;
/// A connection that sends no request for this long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon console
  reckon console --no-browser --port 7000

Runs until Ctrl-C. It listens on 127.0.0.1 only. The printed link has a key with which its holder can read and restore as you, so do \
not share it; the address bar's links do not have it. Every server also serves the console at /console, where you sign in with a token.")]
pub struct Args {
    #[command(flatten)]
    connection: Connection,
    /// The port to listen on; 0 chooses a free one [default: 6480, or a free one if that is in use]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Print the link, and do not open a browser
    #[arg(long)]
    no_browser: bool,
}

struct Proxy {
    guard: Guard,
    client: Client,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    // A wrong address or credential is reported here, and not in the browser.
    client.get("/api").await?;
    let site = Site::of_proxy(client.namespace.as_deref());
    let guard = Guard::new(site).map_err(|_| anyhow!("failed to generate a random key"))?;
    let listener = listen(args.port).await?;
    let port = listener.local_addr()?.port();
    let mut shutdown = pin!(shutdown_signal()?);
    let link = guard.link(port);
    let text = || format!("The console is at {link}\nPress Ctrl-C to stop it.\n");
    output::print(args.connection.output, &json!({"url": link}), text)?;
    if !args.no_browser {
        let link = guard.launch_link(port);
        tokio::task::spawn_blocking(move || open_browser(&link));
    }
    let proxy = Arc::new(Proxy { guard, client });
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = &mut shutdown => return Ok(ExitCode::SUCCESS),
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                let (stream, _) = accepted.context("failed to accept a connection")?;
                connections.spawn(serve(proxy.clone(), stream));
            }
        }
    }
}

async fn listen(port: Option<u16>) -> Result<TcpListener> {
    let wanted = port.unwrap_or(DEFAULT_PORT);
    let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, wanted)).await {
        Err(error) if port.is_none() && error.kind() == ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
        }
        bound => bound,
    };
    listener
        .with_context(|| format!("failed to listen on 127.0.0.1:{wanted}; choose another --port"))
}

fn open_browser(link: &str) {
    // Detached, so that Ctrl-C does not close the browser.
    if open::that_detached(link).is_err() {
        // The error would repeat the link's secret.
        output::eprint_line("failed to open a browser; open the link yourself");
    }
}

async fn serve(proxy: Arc<Proxy>, stream: TcpStream) {
    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request| {
        let proxy = proxy.clone();
        async move {
            Ok::<_, Infallible>(match proxy.relay(request).await {
                Ok(relayed) => relayed.map(Either::Left),
                Err(own) => (*own).map(|body| Either::Right(Full::new(body))),
            })
        }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT);
    // A browser that goes away is no error.
    let _ = builder
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

impl Proxy {
    /// The cluster's response, or else this process's own.
    async fn relay(
        &self,
        request: Request<Incoming>,
    ) -> Result<Response<ResponseBody>, Box<Response<Bytes>>> {
        let (parts, body) = request.into_parts();
        if let Some(own) = self
            .guard
            .respond(&parts.method, parts.uri.path(), &parts.headers)
        {
            return Err(own.into());
        }
        let Ok(body) = Limited::new(body, BODY_BYTES_MAX).collect().await else {
            let message = "failed to read the request's body, or it is too large";
            return Err(status(StatusCode::BAD_REQUEST, message).into());
        };
        // Of the browser's headers only Accept and Audit-Id are passed on, so it cannot impersonate or upgrade.
        let audit_id = parts.headers.get(AUDIT_ID);
        let audit_id = audit_id.and_then(|it| Uuid::try_parse_ascii(it.as_bytes()).ok());
        let accept = parts.headers.get(header::ACCEPT).map(HeaderValue::to_str);
        let accept = accept.and_then(Result::ok).unwrap_or("application/json");
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let relayed = self
            .client
            .relay(&parts.method, path, accept, audit_id, body.to_bytes());
        let mut response = relayed.await.map_err(|error| match error {
            RequestError::Rejected {
                code: StatusCode::UNAUTHORIZED,
                ..
            } => status(
                StatusCode::UNAUTHORIZED,
                "the cluster no longer accepts the kubeconfig's credentials",
            ),
            RequestError::Rejected { code, message, .. } => status(code, &message),
            other => status(StatusCode::BAD_GATEWAY, &other.to_string()),
        })?;
        let theirs = std::mem::take(response.headers_mut());
        for name in [header::CONTENT_TYPE, header::DATE, header::WARNING] {
            for value in theirs.get_all(&name) {
                response.headers_mut().append(&name, value.clone());
            }
        }
        *response.version_mut() = parts.version;
        Ok(response)
    }
}
