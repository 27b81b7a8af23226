//! Questions on the terminal, and the one rule for commands that destroy history: they say how much, and ask.

use std::io::{IsTerminal, Write, stderr, stdin};

use anyhow::{Context, Result, bail};

use crate::output;

#[derive(clap::Args)]
pub struct Consent {
    /// Do not ask on a terminal before history is destroyed
    #[arg(short, long)]
    yes: bool,
}

impl Consent {
    /// A script is never asked.
    pub fn is_needed(&self) -> bool {
        !self.yes && is_interactive()
    }

    /// Fails unless the user agrees. `loss` is whole sentences.
    pub async fn require(&self, loss: &str) -> Result<()> {
        let question = format!("{} This cannot be undone. Go on?", output::escape(loss));
        if self.is_needed() && !ask(&question).await? {
            bail!("cancelled; nothing was changed");
        }
        Ok(())
    }
}

pub fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Reads on a thread of its own, so that Ctrl-C is noticed meanwhile.
pub async fn ask(question: &str) -> Result<bool> {
    write!(stderr(), "{question} [y/N] ").context("failed to write to the terminal")?;
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let mut answer = String::new();
        drop(sender.send(stdin().read_line(&mut answer).map(|_| answer)));
    });
    let answer = receiver
        .await?
        .context("failed to read from the terminal")?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
