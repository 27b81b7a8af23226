// Stages an incident, and saves a screenshot of every view in both themes in test-results/screenshots.

import { setTimeout as sleep } from "node:timers/promises";
import { expect, type Page } from "@playwright/test";
import { as } from "./cluster";
import { test, withAgent } from "./fixtures";
import { badRollout, configMap, deployment, namespace } from "./objects";

const upFlags = "--servers 3 --agents 0 --simulated-nodes 6 --archive file://FOLDER/backup";
const withArchive = test.extend<object>({ upFlags: [upFlags, { scope: "worker" }] });

async function save(page: Page, name: string) {
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: `test-results/screenshots/${name}-${colorScheme}.png` });
  }
}

withArchive("an incident", async ({ page, cluster }) => {
  test.setTimeout(600_000);
  const act = async (user: string, command: string) => {
    await sleep(3000);
    cluster.kubectl(`-n shop ${as(user)} ${command}`);
  };
  const began = Date.now();
  const sizes = Object.entries({ web: 8, cart: 4, search: 12, payments: 3, mailer: 2 });
  const workloads = sizes.map(([name, replicas]) => deployment("shop", name, replicas));
  cluster.apply([namespace("shop"), configMap("shop", "prices", { tea: "3", coffee: "4" }), ...workloads], "alice");
  await act("alice", "set image deployment/cart cart=example.com/cart:2.0");
  await act("bob", "scale deployment/search --replicas 30");
  await act("bob", "cordon simulated-6");
  await act("alice", "rollout restart deployment/mailer");
  await act("bob", "scale deployment/payments --replicas 5");
  await sleep(3000);
  cluster.kubectl("-n shop expose deployment mailer --port 25");
  cluster.kubectl("-n shop create serviceaccount mailer");
  await act("alice", "set serviceaccount deployment/mailer mailer");
  await sleep(3000);
  const before = cluster.revision();
  await act("carol", `patch deployment web -p ${badRollout("web")}`);
  const bad = JSON.parse(cluster.kubectl("get --raw /reckon/v1/changes?user=carol")).items[0].revision;
  await act("carol", "delete configmap prices");
  await act("bob", "delete serviceaccount mailer");
  await act("alice", "delete pods -l app=mailer");
  await act("bob", "scale deployment/search --replicas 20");
  await sleep(3000);

  const pods = (selector: string) =>
    cluster.kubectl(`-n shop get pods ${selector} --sort-by .metadata.creationTimestamp -o name`);
  const pod = (selector: string) => `object?resource=pods&namespace=shop&name=${pods(selector).split("/").at(-1)}`;
  const web = "object?resource=apps/deployments&namespace=shop&name=web";
  const pending = pod("--field-selector status.phase=Pending");
  const range = `ns=shop&span=${Date.now() - began + 2000}&end=${new Date().toISOString()}`;
  const views = {
    timeline: `timeline?${range}&change=${bad}&at=${bad}`,
    "timeline-nodes": `timeline?${range}&lanes=node`,
    search: "search?text=mailer",
    health: `timeline?${range}&of=apps/deployments&namespace=shop&name=web`,
    pod: pod("-l app=payments"),
    overview: "overview",
    workloads: "workloads?ns=shop&open=deployments/shop/web",
    nodes: "nodes",
    resources: `resources?${range}&at=${before}`,
    history: `history?ns=shop&change=${bad}`,
    diff: `diff?ns=shop&from=${before}`,
    causes: `causes?revision=${bad}`,
    restore: `restore?${range}&at=${before}`,
    undo: `undo?revision=${bad}`,
    summary: web,
    node: "object?resource=nodes&name=simulated-1",
    yaml: `${web}&tab=yaml`,
    "object-history": `${web}&tab=history`,
    blame: `${web}&tab=blame`,
    events: `${pending}&tab=events`,
    "logs-pending": `${pending}&tab=logs`,
    why: `${pod("-l app=payments")}&tab=why`,
    "why-pending": `${pending}&tab=why`,
  };
  const open = async (url: string) => {
    await page.goto(url);
    await expect(page.getByRole("heading", { level: 1 })).toBeVisible();
    await page.waitForTimeout(500);
    await expect(page.locator("[aria-busy=true]")).toHaveCount(0);
    await expect(page.getByText(/^Loading /)).toHaveCount(0);
  };
  const { url } = await cluster.console();
  for (const [name, view] of Object.entries(views)) {
    await open(url(view));
    await save(page, name);
  }
  await open(url(views.restore));
  await page.getByRole("button", { name: "Restore…" }).click();
  await expect(page.getByRole("dialog")).toBeVisible();
  await save(page, "restore-confirm");
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  await expect(page.getByText("Restored:")).toBeVisible();
  await save(page, "restore-done");
  await open(url(views.nodes));
  await page.context().setOffline(true);
  await expect(page.getByRole("alert").first()).toContainText("Disconnected");
  await save(page, "disconnected");
  await page.context().setOffline(false);
  await open((await cluster.console("ann")).url());
  await save(page, "forbidden");
  await open(`${cluster.server}/console`);
  await save(page, "sign-in");
});

withAgent("a live log", async ({ page, cluster }) => {
  cluster.runScript("orders", 'n=1000; while :; do n=$((n + 1)); echo "POST /orders 201 id=$n"; sleep 1; done');
  await sleep(8000);
  const view = `object?resource=pods&namespace=default&name=orders&tab=logs&at=${new Date().toISOString()}`;
  await sleep(5000);
  await page.goto((await cluster.console()).url(view));
  await expect(page.getByRole("region", { name: "Log" }).locator(".later").first()).toBeVisible();
  await save(page, "logs");
});
