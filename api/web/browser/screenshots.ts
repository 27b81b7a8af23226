// Stages an incident, and saves a screenshot of every view in both themes in test-results/screenshots.

import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "@playwright/test";
import { as } from "./cluster";
import { test } from "./fixtures";
import { badRollout, configMap, deployment, namespace } from "./objects";

test.use({ upFlags: "--servers 3 --agents 0 --simulated-nodes 6 --archive file://FOLDER/backup" });

test("screenshots", async ({ page, cluster }) => {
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
  const before = cluster.revision();
  await act("carol", `patch deployment web -p ${badRollout("web")}`);
  const bad = JSON.parse(cluster.kubectl("get --raw /reckon/v1/changes?user=carol")).items[0].revision;
  await act("carol", "delete configmap prices");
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
    overview: "overview",
    workloads: "workloads?ns=shop&open=deployments/shop/web",
    nodes: "nodes",
    resources: `resources?${range}&at=${before}`,
    history: `history?ns=shop&change=${bad}`,
    diff: `diff?ns=shop&from=${before}`,
    causes: `causes?revision=${bad}`,
    restore: `restore?${range}&at=${before}`,
    summary: web,
    node: "object?resource=nodes&name=simulated-1",
    yaml: `${web}&tab=yaml`,
    blame: `${web}&tab=blame`,
    events: `${pending}&tab=events`,
    logs: `${pending}&tab=logs`,
    why: `${pod("-l app=payments")}&tab=why`,
    "why-pending": `${pending}&tab=why`,
  };
  const save = async (name: string) => {
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `test-results/screenshots/${name}-${colorScheme}.png` });
    }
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
    await save(name);
  }
  await open(url(views.restore));
  await page.getByRole("button", { name: "Restore…" }).click();
  await expect(page.getByRole("dialog")).toBeVisible();
  await save("restore-confirm");
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  await expect(page.getByText("Restored:")).toBeVisible();
  await save("restore-done");
  await open((await cluster.console("ann")).url());
  await save("forbidden");
  await open(`${cluster.server}/console`);
  await save("sign-in");
});
