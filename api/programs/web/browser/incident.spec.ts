// An incident from its discovery to its repair, and the views that explain a cluster.

import { expect } from "@playwright/test";
import { as } from "./cluster";
import { confirm, enter, openTab, openView, parameter, test } from "./fixtures";
import { badRollout, configMap, deployment, namespace, secret } from "./objects";

test("a bad rollout is found, explained, restored, and the restore undone", async ({ page, cluster }) => {
  const image = () => cluster.kubectl("-n shop get deployment web -o jsonpath={.spec.template.spec.containers[0].image}");
  const workload = page.getByRole("table", { name: "Workloads" }).getByRole("row", { name: "web" });
  cluster.apply([namespace("shop"), deployment("shop", "web", 4)]);
  await page.goto((await cluster.console()).url("workloads?ns=shop&span=60000"));
  await expect(workload).toContainText("4/4 ready");
  // The slider has a thousand steps, and one of them must fall into the healthy time.
  await page.waitForTimeout(500);

  const lane = page.getByRole("listitem", { name: "Deployment web" });
  const change = page.getByRole("complementary", { name: "Change" });
  await test.step("the timeline shows the rollout and its failure as they happen", async () => {
    await openView(page, "Timeline");
    await expect(lane).toBeVisible();
    cluster.kubectl(`-n shop ${as("mallory")} patch deployment web -p ${badRollout("web")}`);
    await expect(lane.getByRole("button", { name: /^failure by default-scheduler/ }).first()).toBeVisible();
    await lane.getByRole("button", { name: /^rollout by mallory/ }).click();
    await expect(change).toContainText("admin as mallory");
    await expect(change).toContainText("example.com/web:1.5");
  });

  await test.step("the slider shows the state before it, also to a colleague", async () => {
    const time = /\d{4}-\S+ \S+(?= UTC)/.exec(await change.innerText())?.[0];
    const rolledOut = Date.parse(`${time?.replace(" ", "T")}Z`);
    await openView(page, "Workloads");
    await expect(workload).toContainText("2/4 ready");
    const slider = page.getByRole("slider", { name: "Moment" });
    await slider.press("ArrowLeft");
    await expect(page).toHaveURL(/end=/);
    const end = Date.parse(new URL(page.url()).searchParams.get("end") ?? "");
    await slider.fill(String(Math.min(998, Math.floor(1000 - (end - rolledOut + 100) / 60))));
    await expect(workload).toContainText("4/4 ready");
    await expect(workload).toContainText("example.com/web:1.4");
    await page.reload();
    await expect(workload).toContainText("4/4 ready");
    await expect(page.getByRole("list", { name: "Owner tree" }).getByText("Running")).toHaveCount(4);
  });

  await test.step("the diff and the blame show what mallory changed", async () => {
    await page.getByRole("list", { name: "Owner tree" }).getByRole("link", { name: "web", exact: true }).click();
    await page.getByRole("link", { name: "Compare with now" }).click();
    await expect(page.getByRole("row", { name: /web:1\.4.*web:1\.5/ })).toBeVisible();
    await expect(page.getByRole("row", { name: /cpu: 500m.*cpu: "500"/ })).toBeVisible();
    await page.getByRole("link", { name: "deployments/web" }).click();
    await openTab(page, "Blame");
    await expect(page.getByRole("row", { name: "example.com/web:1.5" }).last()).toContainText("admin as mallory");
    await expect(page.getByRole("columnheader", { name: "Revision" })).toBeInViewport({ ratio: 1 });
  });

  await test.step("a restore mends it, after a dry run and a confirmation", async () => {
    await openView(page, "Timeline");
    await lane.getByRole("button", { name: /^rollout by mallory/ }).click();
    await change.getByRole("link", { name: "Restore to before" }).click();
    await expect(page.getByText("would revert 1 object")).toBeVisible();
    await page.getByRole("button", { name: "Restore…" }).click();
    await expect(page.getByRole("dialog")).toBeVisible();
    expect(image()).toBe("example.com/web:1.5");
    await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
    await expect(page.getByText("Restored:")).toBeVisible();
    expect(image()).toBe("example.com/web:1.4");
    cluster.kubectl("-n shop rollout status deployment/web --timeout 30s");
  });

  await test.step("and it can be undone", async () => {
    await page.getByRole("link", { name: "Undo…" }).click();
    await confirm(page, "Undo");
    await expect.poll(image).toBe("example.com/web:1.5");
  });
});

test("a pod's node and its causes are explained", async ({ page, cluster }) => {
  cluster.kubectl("cordon simulated-4");
  cluster.apply([namespace("why"), deployment("why", "api", 1)], "alice");
  await page.goto((await cluster.console()).url("overview?ns=why"));
  await expect(page.getByRole("region", { name: "Servers" })).toContainText(/server-1\s*\d+\.\d+\.\d+ \(.+\)\s*lag \d+\s*leader/);
  await expect(page.getByRole("region", { name: "Backup" })).toContainText(
    /Not recoverable.*--archive.*recovery key is still in/,
  );
  await openView(page, "Nodes");
  await expect(page.getByRole("region", { name: "simulated-4" })).toContainText("Cordoned");
  await openView(page, "Resources");
  await page.getByRole("row", { name: "Running" }).getByRole("link").click();
  await openTab(page, "Events");
  await expect(page.getByRole("table", { name: "Events" })).toContainText("Scheduled");
  await openTab(page, "Why");
  await expect(page.getByRole("table", { name: "Rejected nodes" })).toContainText(/simulated-4.*NodeUnschedulable/);
  await expect(page.getByRole("table", { name: "Scores" }).getByRole("row")).toHaveCount(4);
  await page.getByRole("link", { name: "Graph of" }).first().click();
  await expect(page.getByRole("button", { name: /admin as alice.*deployments\/api/ })).toBeVisible();
  await expect(page.getByRole("button", { name: /default-scheduler.*Bind to/ })).toBeVisible();
  cluster.kubectl("uncordon simulated-4");
});

test("a namespace is searched and restored, and no view shows a Secret's values", async ({ page, cluster }) => {
  const values = new RegExp(["hunter2", "swordfish"].flatMap((text) => [text, btoa(text)]).join("|"));
  const main = page.getByRole("main");
  const expectMasked = async () => {
    await expect(main).toContainText("***");
    await expect(main).not.toContainText(values);
  };
  cluster.apply([namespace("vault"), secret("vault", "db", { password: "hunter2" }), configMap("vault", "prices", { tea: "3" })]);
  const before = cluster.revision();
  cluster.apply([secret("vault", "db", { password: "swordfish" })], "bob");
  cluster.kubectl(`-n vault ${as("bob")} delete configmap prices`);
  const { url } = await cluster.console();
  await page.goto(url("object?resource=secrets&namespace=vault&name=db&tab=yaml&ns=vault"));
  await expectMasked();
  await openView(page, "Diff");
  await enter(page, "From", String(before));
  await expectMasked();

  await openView(page, "History");
  await enter(page, "User", "bob");
  await expect(main).toContainText("2 changes");
  await page.getByRole("row", { name: "secrets/db" }).getByRole("button").click();
  await expectMasked();
  await page.getByLabel("Verb").selectOption("delete");
  await expect(page.getByRole("table", { name: "Changes" }).getByRole("link")).toHaveText(["configmaps/prices"]);

  await openView(page, "Restore");
  await enter(page, "Go to", String(before));
  await expectMasked();
  await page.getByRole("button", { name: "Restore…" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  await expect(page.getByText("Restored:")).toBeVisible();
  await expectMasked();
  expect(cluster.kubectl("-n vault get configmap prices -o jsonpath={.data.tea}")).toBe("3");
});

test("the timeline marks restarts, filters, and zooms by keyboard and by mouse", async ({ page, cluster }) => {
  cluster.apply([namespace("zoom"), deployment("zoom", "db", 1), configMap("zoom", "flags", {})]);
  cluster.kubectl("-n zoom rollout status deployment/db --timeout 30s");
  const restart = JSON.stringify([{ op: "replace", path: "/status/containerStatuses/0/restartCount", value: 1 }]);
  cluster.kubectl(`-n zoom patch ${cluster.kubectl("-n zoom get pods -o name")} --subresource status --type json -p ${restart}`);
  await page.goto((await cluster.console()).url("timeline?ns=zoom&span=60000"));
  const timeline = page.getByRole("region", { name: "Timeline" });
  await timeline.getByRole("button", { name: /^restart/ }).press("Enter");
  await expect(page.getByRole("complementary", { name: "Change" })).toContainText("restartCount");
  await enter(page, "Labels", "app=db");
  await expect(timeline.getByRole("link")).toHaveText(["db"]);
  await page.getByLabel("Lanes").selectOption("node");
  await expect(timeline.getByRole("link")).toHaveText([/^simulated-/]);

  await page.getByRole("button", { name: "Zoom out" }).press("Enter");
  expect(parameter(page, "span")).toBe("180000");
  await timeline.hover();
  await page.keyboard.down("Control");
  await page.mouse.wheel(0, -100);
  await page.keyboard.up("Control");
  await expect.poll(() => Number(parameter(page, "span"))).toBeLessThan(180_000);
  expect(parameter(page, "end")).not.toBeNull();
  await page.getByRole("button", { name: "Live" }).click();
  expect(parameter(page, "end")).toBeNull();
  await timeline.dragTo(timeline, { sourcePosition: { x: 400, y: 15 }, targetPosition: { x: 600, y: 15 } });
  await expect.poll(() => Date.now() - Date.parse(parameter(page, "end") ?? "")).toBeGreaterThan(10_000);

  await page.getByRole("button", { name: "Previous act" }).click();
  await expect(page).toHaveURL(/at=\d+/);
  await page.getByRole("button", { name: "Next act" }).click();
  await expect(page.getByText("The present")).toBeVisible();
});
