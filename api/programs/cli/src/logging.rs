//! The log of a server or an agent: `--log-level`, `--log-format`, and the subscriber that they configure.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::sync::atomic::{AtomicBool, Ordering};

use client::output;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

/// openraft warns of each message that does not get through.
const DEFAULT_FILTER: &str = "info,openraft=error";
/// At `debug`, these libraries log each frame, and would bury Reckon's own lines.
const QUIET_LIBRARIES: &str = "h2=error,hyper_util=error,rustls=error,tonic=error,tower=error";

static IS_JSON: AtomicBool = AtomicBool::new(false);

#[derive(clap::Args, Clone, Default)]
#[group(skip)]
pub struct LogArgs {
    /// How much to log: error, warn, info, debug or trace, also for single modules, as in 'warn,raft=debug' [default: $RECKON_LOG, else info]
    #[arg(long, value_name = "LEVEL,…", value_parser = levels)]
    log_level: Option<String>,
    /// The format of the log on standard error [default: text]
    #[arg(long, value_name = "FORMAT", value_enum)]
    log_format: Option<Format>,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq)]
enum Format {
    Text,
    Json,
}

impl LogArgs {
    /// The same flags, for a child process.
    pub fn flags(&self) -> impl Iterator<Item = String> {
        let level = self
            .log_level
            .iter()
            .map(|level| format!("--log-level={level}"));
        level.chain(self.is_json().then(|| "--log-format=json".to_owned()))
    }

    fn is_json(&self) -> bool {
        self.log_format == Some(Format::Json)
    }

    fn filter(&self) -> EnvFilter {
        match &self.log_level {
            // A later directive replaces an earlier one for the same module.
            Some(levels) => EnvFilter::new(format!("{DEFAULT_FILTER},{QUIET_LIBRARIES},{levels}")),
            None => EnvFilter::try_from_env("RECKON_LOG").unwrap_or_else(|_| DEFAULT_FILTER.into()),
        }
    }

    /// Only warnings, unless a level was chosen.
    pub fn quiet(&self) -> Self {
        let default = std::env::var_os("RECKON_LOG")
            .is_none()
            .then(|| "warn".to_owned());
        Self {
            log_level: self.log_level.clone().or(default),
            ..self.clone()
        }
    }

    /// Logs to standard error. Call it once in a process.
    pub fn start(&self) {
        self.start_with(BoxMakeWriter::new(std::io::stderr));
    }

    pub fn start_with(&self, writer: BoxMakeWriter) {
        let subscriber = tracing_subscriber::fmt()
            .with_env_filter(self.filter())
            .with_writer(writer)
            .with_ansi(false)
            // It would report a failed write with `eprintln!`, which panics on a closed pipe or a full disk.
            .log_internal_errors(false);
        if self.is_json() {
            subscriber
                .json()
                .flatten_event(true)
                .with_span_list(false)
                .init()
        } else {
            subscriber.init()
        }
        IS_JSON.store(self.is_json(), Ordering::Relaxed);
        if tracing::enabled!(tracing::Level::ERROR) {
            // So that a panic has the log's format, and the audit id of its request.
            std::panic::set_hook(Box::new(|panic| {
                let backtrace = Backtrace::capture();
                let is_captured = backtrace.status() == BacktraceStatus::Captured;
                tracing::error!(
                    backtrace = is_captured.then(|| tracing::field::display(backtrace)),
                    "{panic}"
                );
            }));
        }
    }
}

/// Prints the error with which the process ends, as a line of the log if that is JSON.
pub fn print_fatal(error: &dyn std::fmt::Display) {
    if IS_JSON.load(Ordering::Relaxed) && tracing::enabled!(tracing::Level::ERROR) {
        tracing::error!("{error:#}")
    } else {
        output::eprint_line(&output::escape_lines(&format!("error: {error:#}")))
    }
}

/// `EnvFilter` alone would take a misspelt level for the name of a module.
fn levels(text: &str) -> Result<String, String> {
    let text = text.replace(' ', "");
    for directive in text.split(',') {
        let level = directive.rsplit('=').next().unwrap_or_default();
        if level.is_empty() || level.parse::<LevelFilter>().is_err() {
            return Err(format!(
                "'{level}' is not one of error, warn, info, debug and trace"
            ));
        }
    }
    EnvFilter::try_new(&text).map_err(|error| error.to_string())?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::filter::Targets;

    #[test]
    fn levels_are_checked_and_override_the_default() {
        for (text, expected) in [
            ("warn", Some(LevelFilter::WARN)),
            ("DEBUG", Some(LevelFilter::DEBUG)),
            ("raft=error", Some(LevelFilter::INFO)),
            ("error, openraft=trace", Some(LevelFilter::ERROR)),
            ("verbose", None),
            ("raft=", None),
            ("", None),
        ] {
            let default = levels(text).ok().and_then(|level| {
                let args = LogArgs {
                    log_level: Some(level),
                    log_format: None,
                };
                args.filter()
                    .to_string()
                    .parse::<Targets>()
                    .unwrap()
                    .default_level()
            });
            assert_eq!(default, expected, "{text}");
        }
    }
}
