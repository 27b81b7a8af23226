//! `reckon member add`: invites a server and prints the command that starts it.

use std::net::SocketAddr;
use std::process::ExitCode;

use anyhow::Result;
use protocol::{MemberRequest, NewMember, Received};

use super::{Connection, server_message};
use crate::address::{DEFAULT_PORT, wildcard_for};
use crate::input::duration;
use crate::output::{self, shell_quote};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon member add server-4 10.0.0.4:6443 --promote
  reckon member add server-4 10.0.0.4:6443 --ttl 1h -o json

Prints the command to run on the new machine, including the cluster-wide flags of the server that handled the request. The token in it \
is valid only for this server until it expires, and is shown only once. The new server joins as a learner, which receives the log but \
does not vote until it is promoted.

The new server does not get the CA's key, so it cannot admit machines or issue certificates. To add or replace a server with all keys, \
use 'reckon token create server'.")]
pub struct Args {
    /// The new server's name
    name: String,
    /// The address at which the other servers reach the new server
    #[arg(value_name = "HOST:PORT")]
    address: String,
    /// Promote the server to a voter as soon as it has caught up
    #[arg(long)]
    promote: bool,
    /// How long the token is valid
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration::seconds)]
    ttl: u64,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let body = MemberRequest {
        name: args.name,
        address: args.address,
        promote: args.promote,
        ttl_seconds: Some(args.ttl),
    };
    let client = args.connection.client()?;
    let added: Received<NewMember> = client
        .post("/reckon/v1/members", &body)
        .await
        .map_err(server_message)?;
    output::print(args.connection.output, &added, || text(&added))?;
    Ok(ExitCode::SUCCESS)
}

fn text(added: &NewMember) -> String {
    let flags = added.flags.as_deref().unwrap_or_default();
    let like: String = flags
        .iter()
        .map(|flag| format!(" \\\n      {}", shell_quote(flag)))
        .collect();
    let (name, address) = (&added.name, &added.address);
    let port = address
        .rsplit_once(':')
        .and_then(|(_, port)| port.parse().ok());
    let listen = SocketAddr::new(wildcard_for(address), port.unwrap_or(DEFAULT_PORT));
    let listen = shell_quote(&listen.to_string());
    let mut text = format!(
        "{name} is invited as member {}. On its machine, with an empty data directory, run:\n\n  reckon server --data-dir \
         /var/lib/reckon --listen {listen} \\\n      --join {} \\\n      --token {}{like}\n\nThe token is valid until {}.",
        added.id,
        shell_quote(&added.servers.join(",")),
        added.token,
        added.expires,
    );
    text.push_str(if added.promote {
        " The server becomes a voter once it has caught up.\n"
    } else {
        " Once the server has caught up, run:\n\n  reckon member promote "
    });
    if !added.promote {
        text.push_str(&format!("{name}\n"));
    }
    if flags.iter().any(|flag| flag.starts_with("--archive=")) {
        text.push_str(
            "\nThe leader writes the archive, so the new server also needs the archive's credentials in its environment.\n",
        );
    }
    text.push_str(
        "\nThe new server does not get the CA's key, so it cannot admit machines or issue certificates, and cannot replace a\nserver that \
         has the key. A server that joins with a token from 'reckon token create server' gets it.\n",
    );
    if !added.signs {
        text.push_str(
            "\nThe server that handled this request cannot sign certificates, because it has no --ca-key. If no other server\nhas it, \
             issue a certificate for the new server yourself (CN=its name, O=system:reckon:servers, valid for\nits address), and pass \
             --ca, --cert and --key instead of --token.\n",
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
    use serde_json::{Value, json};

    #[test]
    fn a_member_with_an_ipv6_address_listens_on_ipv6() {
        let added = json!({"address": "[fd00::4]:7000", "servers": ["https://[fd00::1]:1"]});
        let said = text(&message(added));
        assert!(said.contains(" --join 'https://[fd00::1]:1' "), "{said}");
        assert!(said.contains(" --listen '[::]:7000' "), "{said}");
    }

    #[test]
    fn the_command_has_what_makes_it_like_the_others() {
        let added = |flags: Value| -> NewMember {
            message(json!({
                "id": 4, "name": "server-4", "address": "h:7000", "promote": true, "token": "4.x.y", "expires": "soon",
                "servers": ["https://a:1", "https://b:1"], "signs": true, "flags": flags,
            }))
        };
        let said = text(&added(json!([
            "--archive=s3://b/r",
            "--disk-reserve=5%",
            "--x=a b"
        ])));
        let command = "  reckon server --data-dir /var/lib/reckon --listen 0.0.0.0:7000 \\\n      --join https://a:1,https://b:1 \\\n      \
            --token 4.x.y \\\n      --archive=s3://b/r \\\n      --disk-reserve=5% \\\n      '--x=a b'\n\n";
        assert!(said.contains(command), "{said}");
        assert!(said.contains("credentials"), "{said}");
        assert!(said.contains("does not get the CA's key"), "{said}");
        // One that tells none, as servers did before.
        for flags in [json!([]), json!(null)] {
            let said = text(&added(flags));
            assert!(said.contains("--token 4.x.y\n\n"), "{said}");
            assert!(!said.contains("credentials"), "{said}");
        }
    }
}
