// Health over time, the diagnosis at the slider's moment, and what is left of a deleted pod.

import { expect } from "@playwright/test";
import { as } from "./cluster";
import { confirm, openTab, openView, test, withAgent } from "./fixtures";
import { badRollout, configMap, deployment, namespace } from "./objects";

test("an outage is found, explained and undone", async ({ page, cluster }) => {
  cluster.kubectl("annotate --overwrite namespace kube-system reckon.dev/cluster-name=harbour");
  cluster.apply([namespace("mill"), deployment("mill", "web", 4), deployment("mill", "cart", 1)], "alice");
  cluster.kubectl("-n mill label deployment web cart app.kubernetes.io/part-of=store");
  cluster.kubectl("-n mill rollout status deployment/web");
  // The new pods would not fit on this node either, so its cordon is no cause.
  const node = cluster.kubectl("-n mill get pods -l app=web -o jsonpath={.items[0].spec.nodeName}");
  cluster.kubectl(`${as("bob")} cordon ${node}`);
  cluster.kubectl(`-n mill ${as("carol")} patch deployment web -p ${badRollout("web")}`);
  cluster.kubectl(`-n mill ${as("bob")} scale deployment cart --replicas 2`);
  await page.goto((await cluster.console()).url("timeline?ns=mill"));
  await expect(page.getByTitle("Cluster", { exact: true })).toHaveText("harbour");
  const lanes = page.getByRole("listitem").filter({ hasText: "of store in mill" });
  await expect(lanes).toHaveCount(2);
  // Its start and its growth are no outages.
  const cart = page.getByRole("listitem", { name: "Deployment cart" });
  await expect(cart.locator(".period").first()).toHaveClass(/rollout/);
  await expect(cart.locator(".period.degraded, .period.down")).toHaveCount(0);
  const web = page.getByRole("listitem", { name: "Deployment web" });
  const outage = web.getByRole("button", { name: /^degraded \d+m?s from/ });
  await outage.press("Enter");
  const diagnosis = page.getByRole("complementary", { name: "Diagnosis" });
  await expect(diagnosis).toContainText(/2 of 4 pods are available.*Insufficient cpu.*carol.*500m → 500/);
  await expect(diagnosis.getByRole("region", { name: "Cause" })).toContainText("carol");
  await expect(diagnosis).not.toContainText("bob");
  await diagnosis.getByRole("link", { name: /^Undo/ }).first().click();
  cluster.kubectl(`uncordon ${node}`);
  await confirm(page, "Undo");
  await expect(page.getByText("Undone:", { exact: true })).toBeVisible();
  cluster.kubectl("-n mill rollout status deployment/web");

  await openView(page, "Timeline");
  await expect(web.locator(".period").last()).toHaveClass(/healthy/);
  await page.getByLabel("Only with outages").check();
  await expect(lanes).toHaveCount(1);
  await web.locator(".period.degraded").last().click();
  await diagnosis.getByRole("heading").getByRole("link").click();
  await openTab(page, "Why");
  await expect(page.getByRole("region", { name: "Cause" })).toContainText("carol");
  await page.goto(page.url().replace(/\bat=[^&]*/, ""));
  await expect(page.getByRole("region", { name: "Diagnosis" })).toContainText("No symptom");
});

test("a link to the health of an object opens its diagnosis", async ({ page, cluster }) => {
  cluster.apply([namespace("links"), deployment("links", "old", 1)]);
  await page.goto((await cluster.console()).url("timeline?ns=links&of=apps/deployments&namespace=links&name=old"));
  await expect(page.getByRole("complementary", { name: "Diagnosis" })).toContainText("deployments/old");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Timeline");
});

test("the overview opens on the path from a symptom to its change", async ({ page, cluster }) => {
  cluster.apply([namespace("dock"), deployment("dock", "api", 1)], "alice");
  cluster.kubectl("-n dock expose deployment api --port 80");
  cluster.kubectl("-n dock rollout status deployment/api");
  cluster.kubectl(`-n dock ${as("carol")} create quota none --hard pods=0`);
  cluster.kubectl("-n dock delete pods --all");
  cluster.kubectl("-n dock wait deployment/api --for condition=ReplicaFailure");
  const { url } = await cluster.console();
  await page.goto(url("overview?ns=dock"));
  const wrong = page.getByRole("region", { name: "What is wrong now" });
  await expect(wrong.getByRole("listitem")).toHaveText([
    /no endpoints.*exceeded quota/,
    /selects.*api.*0 of 1/,
    /Cause.*carol.*Undo/,
  ]);

  cluster.kubectl(`-n dock ${as("bob")} scale deployment api --replicas 3`);
  cluster.kubectl(`${as("dora")} delete namespace dock`);
  await page.goto(url("history?ns=dock&resource=apps/deployments"));
  await expect(page.getByRole("row", { name: /bob/ })).toContainText("spec.replicas: 1 → 3");
  await expect(page.getByRole("row", { name: /deleted/ })).toContainText(/dora via \d+/);
});

test("a fault without a cause has one table of changes, with its onset", async ({ page, cluster }) => {
  cluster.apply([namespace("quay")]);
  cluster.kubectl(`-n quay ${as("carol")} create configmap unrelated`);
  cluster.kubectl(`-n quay ${as("bob")} create service clusterip lonely --tcp 80`);
  await page.goto((await cluster.console()).url("overview?ns=quay"));
  const wrong = page.getByRole("region", { name: "What is wrong now" });
  await expect(wrong.getByRole("table", { name: "Other changes" })).toContainText(/carol.*unrelated.*created.*← onset/);

  await wrong.getByRole("link", { name: /^All changes since revision/ }).click();
  await expect(page).toHaveURL(/history\?.*since=\d+/);
});

test("the undo of several writes has no button, and another namespace is named", async ({ page, cluster }) => {
  const app = (key: string, cpu: string) => {
    const workload = deployment("pier", "web", 1, "1.4", cpu);
    const env = [{ name: "URL", valueFrom: { configMapKeyRef: { name: "web", key } } }];
    Object.assign(workload.spec.template.spec.containers[0] ?? {}, { env });
    return [configMap("pier", "web", { [key]: "x" }), workload];
  };
  cluster.apply([namespace("pier"), ...app("url", "100m"), namespace("jetty"), deployment("jetty", "web", 1, "1.4", "100m")]);
  cluster.kubectl("-n pier rollout status deployment/web");
  cluster.kubectl("-n jetty rollout status deployment/web");
  cluster.apply(app("address", "500"), "carol");
  cluster.kubectl("-n pier wait deployment/web --for jsonpath={.status.unavailableReplicas}=1");
  cluster.kubectl(`-n pier ${as("dora")} set image deployment/web web=example.com/web:1.6`);

  const { url } = await cluster.console();
  const diagnosis = page.getByRole("complementary", { name: "Diagnosis" });
  await page.goto(url("timeline?ns=pier&of=apps/deployments&namespace=pier&name=web"));
  await expect(diagnosis.getByRole("region", { name: "Repair" })).toContainText(/reckon undo \d+ \d+.*reverts.*configmaps\/web/);
  await expect(diagnosis).toContainText("As a part of kubectl apply");
  await expect(diagnosis.getByRole("link", { name: /undo/i })).toHaveCount(0);
  await expect(diagnosis.getByRole("row", { name: /dora/ })).toContainText("web:1.6");

  await page.goto(url("timeline?ns=jetty&of=apps/deployments&namespace=jetty&name=web"));
  const elsewhere = diagnosis.getByRole("region", { name: "Elsewhere in the cluster" });
  await expect(elsewhere).toContainText(/dora.*deployments\/web in pier updated/);
  cluster.kubectl("delete namespace pier jetty --wait=false");
});

withAgent("a deleted pod shows its last exit and its log", async ({ page, cluster }) => {
  cluster.runScript("flaky", "if mkdir /dev/shm/ran; then echo first run; sleep 2; exit 7; fi; sleep 999");
  await expect.poll(() => cluster.kubectl("get pod flaky"), { timeout: 60_000 }).toMatch(/1\/1 +Running +1/);
  const at = cluster.revision();
  cluster.kubectl("delete pod flaky --grace-period 1");
  await page.goto((await cluster.console()).url(`object?resource=pods&namespace=default&name=flaky&at=${at}`));
  await expect(page.getByRole("row", { name: /shell/ })).toContainText(/Running1code 7 \(Error\)/);
  await openTab(page, "Logs");
  await page.getByLabel("Before the last restart").check();
  await expect(page.getByRole("region", { name: "Log" })).toContainText("first run");
});

withAgent("the timeline marks a container's crash and its restart, which lead to its logs", async ({ page, cluster }) => {
  const script = "if mkdir /dev/shm/ran; then echo about to crash; sleep 4; exit 7; fi; echo second run; sleep 999";
  const workload = deployment("default", "crasher", 1);
  Object.assign(workload.spec.template, { spec: cluster.scriptSpec(script) });
  await page.goto((await cluster.console()).url("timeline?ns=default&find=crasher&span=60000"));
  cluster.apply([workload]);
  await expect.poll(() => cluster.kubectl("get pods -l app=crasher"), { timeout: 60_000 }).toMatch(/1\/1 +Running +1/);

  // Marks that are close share a button, so the range narrows to the time from the crash to the restart.
  const search = "/reckon/v1/changes?namespace=default&resource=pods&labelSelector=app=crasher&field=status.containerStatuses";
  const changes: { time: string; diff: unknown }[] = JSON.parse(cluster.kubectl(`get --raw ${search}&order=oldest`)).items;
  const timeOf = (text: RegExp) => Date.parse(changes.find(({ diff }) => text.test(JSON.stringify(diff)))?.time ?? "");
  const [crashed, restarted] = [timeOf(/"exitCode":7/), timeOf(/restartCount"[^}]*"to":1/)];
  const lane = page.getByRole("listitem", { name: "Deployment crasher" });
  await expect(lane.getByRole("button", { name: /^failure by .*: Error/ })).toBeVisible();
  const span = 3 * (restarted - crashed);
  await page.goto(page.url().replace(/span=\d+/, `span=${span}&end=${new Date(restarted + span / 3).toISOString()}`));

  const panel = page.getByRole("complementary", { name: "Change" });
  await lane.getByRole("button", { name: /^failure by .*: Error/ }).click();
  await expect(panel).toContainText(/exitCode"?: 7/);
  await lane.getByRole("button", { name: /^restart by .*: A container restarted/ }).click();
  await expect(panel).toContainText("restartCount");

  await panel.getByRole("link", { name: "pods/crasher-" }).click();
  await openTab(page, "Logs");
  const log = page.getByRole("region", { name: "Log" });
  await expect(log).toContainText("second run");
  await expect(page.getByText("Following the log.")).toBeVisible();
  await page.getByLabel("Before the last restart").check();
  await expect(log).toContainText("about to crash");
  await expect(log).not.toContainText("second run");
});
