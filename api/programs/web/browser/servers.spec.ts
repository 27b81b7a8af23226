// The console outlasts a frozen server, and its overview shows what happened to the servers and how they differ.

import { expect } from "@playwright/test";
import { test } from "./fixtures";

test.use({ upFlags: "--servers 3 --agents 0 --simulated-nodes 1" });

test("the page leaves a frozen server, and shows the servers' events", async ({ page, cluster }) => {
  cluster.reckon("member", "transfer-leader", "server-1");
  await page.goto((await cluster.console()).url("overview"));
  const servers = page.getByRole("region", { name: "Servers", exact: true });
  const events = page.getByRole("region", { name: "Server events" });
  await expect(servers).toContainText(/server-1.*leader.*server-2/);

  // It is the leader, and the server that `reckon console` uses.
  cluster.signal("server-1", "SIGSTOP");
  try {
    // Only another server can say this.
    await expect(servers).toContainText(/server-1.*unreachable.*server-2/, { timeout: 30_000 });
    await expect(page.getByRole("alert")).toBeHidden();
    await expect(events).toContainText(/new leader: server-[23]/);
    await expect(events).toContainText("server unreachable: server-1");

    cluster.kubectl("--context server-2 create configmap after-the-freeze");
    await expect(page.getByRole("link", { name: "configmaps/after-the-freeze" })).toBeVisible({ timeout: 10_000 });
  } finally {
    cluster.signal("server-1", "SIGCONT");
  }
  await expect(events.getByRole("listitem").first()).toContainText("server reachable again: server-1");
  await expect(page.getByRole("table", { name: "Changes" })).not.toContainText("Server event");
});

test("the overview names a setting that differs between the servers", async ({ page, cluster }) => {
  await page.goto((await cluster.console()).url("overview"));
  const settings = page.getByRole("region", { name: "Differing settings" });
  await expect(page.getByRole("region", { name: "Backup" })).toContainText("Not recoverable");
  await expect(settings).toBeHidden();

  await cluster.addServer("server-4", "127.0.0.1:6494", ["--node-grace", "9s"]);
  await expect(settings).toContainText(/--node-grace differs.*40s on server-3, 9s on server-4/, { timeout: 60_000 });
});
