//! Output: progress on stderr, tables on stdout, and the rows of the JSON report.

use crate::cluster::System;
use crate::load::{Measurement, Operation};
use comfy_table::{CellAlignment, Table, presets::UTF8_HORIZONTAL_ONLY};
use serde::Serialize;

pub fn progress(what: &str) {
    eprintln!("{what}");
}

/// The results of one system with one number of clients.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    pub operation: Operation,
    pub system: System,
    pub clients: usize,
    pub calls: u64,
    pub failed: u64,
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    pub members_cpu_s_per_10_000: f64,
    /// `None` for reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_bytes_per_write: Option<f64>,
    pub generator_cpu_us_per_call: f64,
}

impl Row {
    pub fn new(
        operation: Operation,
        system: System,
        clients: usize,
        measured: &Measurement,
    ) -> Self {
        Self {
            operation,
            system,
            clients,
            calls: measured.calls() as u64,
            failed: measured.failed,
            per_second: measured.per_second(),
            p50_ms: measured.latency_ms(0.5),
            p99_ms: measured.latency_ms(0.99),
            p999_ms: measured.latency_ms(0.999),
            members_cpu_s_per_10_000: measured.members_cpu_s_per_10_000(),
            written_bytes_per_write: measured.written_bytes_per_write(),
            generator_cpu_us_per_call: measured.generator_cpu_us_per_call(),
        }
    }

    /// Calls per second if the generator had the machine to itself.
    fn generator_ceiling(&self) -> f64 {
        cores() * 1e6 / self.generator_cpu_us_per_call
    }

    /// The CPU-bound limit: calls per second at which the generator and the members together use all cores.
    fn machine_ceiling(&self) -> f64 {
        let members_us = self.members_cpu_s_per_10_000 * 100.0;
        cores() * 1e6 / (self.generator_cpu_us_per_call + members_us)
    }
}

fn cores() -> f64 {
    std::thread::available_parallelism().map_or(1.0, |cores| cores.get() as f64)
}

/// Prints the tables of the `writes` benchmark.
pub fn writes(rows: &[Row]) {
    for (operation, title) in [
        (
            Operation::Put,
            "Writes, each acknowledged after a sync on a majority",
        ),
        (Operation::Get, "Linearizable reads"),
    ] {
        let rows: Vec<&Row> = rows
            .iter()
            .filter(|row| row.operation == operation)
            .collect();
        if rows.is_empty() {
            continue;
        }
        println!("\n{title}");
        println!("{}", comparison(&rows));
        if operation == Operation::Put {
            println!(
                "Bytes to disk: the members' total, including their shutdown, divided by the number of writes"
            );
        }
        println!(
            "\nThroughput limits of the generator and of the machine's {} cores",
            cores()
        );
        println!("{}", ceilings(&rows));
    }
}

fn comparison(rows: &[&Row]) -> Table {
    let mut table = table(&[
        "clients",
        "system",
        "calls/s",
        "p50 ms",
        "p99 ms",
        "members' CPU s / 10,000",
        "bytes to disk / write",
        "failed",
    ]);
    for row in rows {
        table.add_row([
            row.clients.to_string(),
            row.system.to_string(),
            format!("{:.0}", row.per_second),
            format!("{:.2}", row.p50_ms),
            format!("{:.2}", row.p99_ms),
            format!("{:.2}", row.members_cpu_s_per_10_000),
            row.written_bytes_per_write
                .map_or_else(|| "-".to_owned(), |bytes| format!("{bytes:.0}")),
            row.failed.to_string(),
        ]);
        let etcd = rows
            .iter()
            .find(|other| other.system == System::Etcd && other.clients == row.clients);
        if let Some(etcd) = etcd.filter(|_| row.system == System::Reckon) {
            let ratio = |of: fn(&Row) -> f64| ratio(of(row), of(etcd));
            table.add_row([
                String::new(),
                "ratio".to_owned(),
                ratio(|row| row.per_second),
                ratio(|row| row.p50_ms),
                ratio(|row| row.p99_ms),
                ratio(|row| row.members_cpu_s_per_10_000),
                written(row, etcd),
                String::new(),
            ]);
        }
    }
    table
}

fn ratio(of: f64, to: f64) -> String {
    format!("{:.2} ×", of / to)
}

/// The ratio of bytes written, or a dash for reads.
fn written(row: &Row, etcd: &Row) -> String {
    match (row.written_bytes_per_write, etcd.written_bytes_per_write) {
        (Some(of), Some(to)) => ratio(of, to),
        _ => "-".to_owned(),
    }
}

fn ceilings(rows: &[&Row]) -> Table {
    let mut table = table(&[
        "clients",
        "system",
        "generator's CPU µs / call",
        "generator alone: calls/s",
        "no CPU idle: calls/s",
        "share reached",
    ]);
    for row in rows {
        table.add_row([
            row.clients.to_string(),
            row.system.to_string(),
            format!("{:.0}", row.generator_cpu_us_per_call),
            format!("{:.0}", row.generator_ceiling()),
            format!("{:.0}", row.machine_ceiling()),
            format!("{:.0} %", row.per_second / row.machine_ceiling() * 100.0),
        ]);
    }
    table
}

/// A table whose columns are right-aligned, except for the second.
pub fn table(headers: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_HORIZONTAL_ONLY).set_header(headers);
    for (number, column) in table.column_iter_mut().enumerate() {
        if number != 1 {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_have_no_ratio_of_bytes() {
        let row = |bytes| Row {
            operation: Operation::Get,
            system: System::Etcd,
            clients: 1,
            calls: 1,
            failed: 0,
            per_second: 1.0,
            p50_ms: 1.0,
            p99_ms: 1.0,
            p999_ms: 1.0,
            members_cpu_s_per_10_000: 1.0,
            written_bytes_per_write: bytes,
            generator_cpu_us_per_call: 1.0,
        };
        // Rows: (Reckon's bytes, etcd's bytes, expected cell)
        for (reckon, etcd, shown) in [(None, None, "-"), (Some(6_000.0), Some(4_000.0), "1.50 ×")]
        {
            let [reckon, etcd] = [reckon, etcd].map(row);
            assert_eq!(written(&reckon, &etcd), shown);
        }
    }
}
