// The server says what an object is: its kind at a moment, its YAML, its changes, and a node's requests.

import { expect } from "@playwright/test";
import { enter, openTab, search, test } from "./fixtures";
import { BERTHS, configMap, deployment, namespace, secret } from "./objects";

test("a deleted custom resource opens in the version of its time", async ({ page, cluster }) => {
  const [v1] = BERTHS.spec.versions;
  const define = (versions: unknown[]) => {
    const spec = { ...BERTHS.spec, names: { plural: "gizmos", kind: "Gizmo" }, versions };
    cluster.apply([{ ...BERTHS, metadata: { name: "gizmos.example.com" }, spec }]);
  };
  define([v1]);
  cluster.kubectl("wait crd/gizmos.example.com --for condition=Established");
  cluster.apply([{ apiVersion: "example.com/v1", kind: "Gizmo", metadata: { name: "sprocket" }, spec: { teeth: 7 } }]);
  const at = String(cluster.revision());
  cluster.kubectl("delete gizmo sprocket");
  define([
    { ...v1, storage: false },
    { ...v1, name: "v2" },
  ]);

  await page.goto((await cluster.console()).url());
  await search(page, "sprocket");
  await page.getByRole("link", { name: "gizmos/sprocket" }).click();
  await openTab(page, "YAML");
  await expect(page.getByRole("region", { name: "YAML" })).toContainText(/example\.com\/v1.*teeth: 7/s);

  expect(cluster.reckon("get", "gizmos", "--at", at)).toContain("sprocket");
  expect(cluster.reckon("diff", "gizmo/sprocket", "--since", at)).toMatch(/^- +teeth: 7$/m);
});

test("YAML is the text of 'reckon get', and no view rounds a number", async ({ page, cluster }) => {
  cluster.apply([namespace("exact"), BERTHS, configMap("exact", "flags", { flag: "yes" })]);
  cluster.kubectl("wait crd/berths.example.com --for condition=Established");
  cluster.apply([{ apiVersion: "example.com/v1", kind: "Berth", metadata: { namespace: "exact", name: "quay" }, spec: {} }]);
  const setSerial = (serial: string) =>
    cluster.kubectl(`-n exact patch berth quay --type merge -p {"spec":{"serial":${serial}}}`);
  setSerial("9007199254740992");
  const before = cluster.revision();
  setSerial("9007199254740993");
  const { url } = await cluster.console();

  for (const [resource, name, line] of [
    ["configmaps", "flags", 'flag: "yes"'],
    ["berths", "quay", "serial: 9007199254740993"],
  ] as const) {
    await page.goto(url(`object?resource=${resource}&namespace=exact&name=${name}&tab=yaml`));
    const yaml = page.getByRole("region", { name: "YAML" });
    await expect(yaml).toContainText(line);
    expect(await yaml.textContent()).toBe(cluster.reckon("get", `${resource}/${name}`, "-n", "exact", "-o", "yaml"));
  }

  await openTab(page, "Blame");
  await expect(page.getByRole("row", { name: "spec.serial" })).toContainText("9007199254740993");
  await openTab(page, "History");
  await expect(page.getByRole("main")).toContainText("9007199254740992 → 9007199254740993");
  await page.goto(url(`diff?ns=exact&resource=berths&from=${before}`));
  await expect(page.getByRole("row", { name: /9007199254740992.*9007199254740993/ })).toBeVisible();
});

test("a revision opens the change of its own object", async ({ page, cluster }) => {
  cluster.apply([namespace("batch"), deployment("batch", "web", 3)]);
  cluster.kubectl("-n batch rollout status deployment/web");
  const { url } = await cluster.console();
  const changed = page.getByRole("complementary", { name: "Change" }).getByRole("link").first();

  // One event has created all three pods.
  for (const pod of cluster.kubectl("-n batch get pods -o jsonpath={.items[*].metadata.name}").split(" ")) {
    await page.goto(url(`object?resource=pods&namespace=batch&name=${pod}&tab=blame`));
    await page.getByRole("row", { name: "metadata.generateName" }).getByRole("button").click();
    await expect(changed).toHaveText(`pods/${pod}`);
  }

  const created = JSON.parse(cluster.kubectl("get --raw /reckon/v1/changes?namespace=batch&user=admin&limit=1")).items[0];
  await page.goto(url(`causes?revision=${created.revision}`));
  const cards = page.getByRole("button").filter({ hasText: /and \d+ more/ });
  await expect(cards.first()).toBeVisible();
  for (const card of await cards.all()) {
    await card.click();
    await expect(changed).toHaveText((await card.locator(".subject").textContent())?.replace(/and \d+ more$/, "") ?? "");
  }
});

test("a node's requests are those of 'kubectl describe', whatever namespace is chosen", async ({ page, cluster }) => {
  const workload = deployment("mesh", "web", 1);
  const sidecar = { name: "proxy", image: "example.com/proxy:1", restartPolicy: "Always", resources: { requests: { cpu: "2" } } };
  Object.assign(workload.spec.template.spec, { initContainers: [sidecar] });
  cluster.apply([namespace("mesh"), workload]);
  cluster.kubectl("-n mesh rollout status deployment/web");
  const node = cluster.kubectl("-n mesh get pods -o jsonpath={.items[0].spec.nodeName}");
  const [, amount, milli] = /Allocated resources:.*?cpu +(\d+)(m?)/s.exec(cluster.kubectl(`describe node ${node}`)) ?? [];
  const sum = new RegExp(`CPU${Number(amount) / (milli ? 1000 : 1)} / `);

  await page.goto((await cluster.console()).url(`object?resource=nodes&name=${node}`));
  await expect(page.getByRole("region", { name: "Requests" })).toContainText(sum);
  await expect(page.getByRole("row", { name: /^mesh/ }).getByRole("cell").nth(3)).toHaveText("2.5");

  await enter(page, "Namespace", "kube-public");
  await expect(page.getByText("Only the pods in kube-public are listed")).toBeVisible();
  await expect(page.locator("[aria-busy=true]")).toHaveCount(0);
  await expect(page.getByRole("region", { name: "Requests" })).toContainText(sum);
  cluster.kubectl("delete namespace mesh --wait=false");
});

const VALUES = new RegExp(["hunter2", "swordfish"].flatMap((text) => [text, btoa(text)]).join("|"));

/** The views that read a Secret which `kubectl apply` has made and changed, with a text that each shows. */
function secretViews(ns: string, before: number, changed: string): [string, string][] {
  const object = `object?resource=secrets&namespace=${ns}&name=db`;
  return [
    ["resources?resource=secrets", "Opaque"],
    [`resources?resource=secrets&ns=${ns}&at=${before}`, "Opaque"],
    [object, "Metadata"],
    [`${object}&tab=yaml`, "***"],
    [`${object}&tab=yaml&managed=true&at=${before}`, "***"],
    [`${object}&tab=blame`, "***"],
    [`${object}&tab=history&change=${changed}`, "***"],
    [`${object}&tab=why`, "Why it exists"],
    [`causes?revision=${changed}&change=${changed}`, "***"],
    [`diff?ns=${ns}&from=${before}`, "*** (after)"],
    [`history?ns=${ns}&field=data.password`, "***"],
    [`timeline?ns=${ns}&change=${changed}`, "***"],
    [`overview?ns=${ns}`, "secrets/db"],
    [`restore?ns=${ns}&at=${before}`, "***"],
    [`undo?revision=${changed}`, "***"],
  ];
}

for (const release of ["this", "0.6"]) {
  const title =
    release === "this" ? "no answer to the page has a Secret's value" : "no view shows a Secret's value from a 0.6 server";
  test(title, async ({ page, cluster }) => {
    const ns = release === "this" ? "safe" : "safe-earlier";
    cluster.apply([namespace(ns), secret(ns, "db", { password: "hunter2" })]);
    const before = cluster.revision();
    cluster.apply([secret(ns, "db", { password: "swordfish" })], "bob");
    const changed = cluster.kubectl(`-n ${ns} get secret db -o jsonpath={.metadata.resourceVersion}`);

    const leaks: string[] = [];
    await page.route(/\/(reckon|at|api)\//, async (route) => {
      const url = new URL(route.request().url());
      // Such a server lacks a route, refuses one new parameter, and ignores the others.
      if (release === "0.6") {
        if (url.pathname.endsWith("/yaml")) return route.fulfill({ status: 404, json: { message: "no such path" } });
        if (url.searchParams.has("byUsers")) return route.fulfill({ status: 400, json: { message: "unknown parameter" } });
        for (const name of ["showSecrets", "form"]) url.searchParams.delete(name);
      }
      const response = await route.fetch({ url: String(url) });
      if (VALUES.test(await response.text())) leaks.push(url.pathname);
      await route.fulfill({ response });
    });

    const { url } = await cluster.console();
    for (const [view, text] of secretViews(ns, before, changed)) {
      await page.goto(url(view));
      await expect(page.getByRole("main"), view).toContainText(text);
      await expect(page.locator("[aria-busy=true]")).toHaveCount(0);
      expect(await page.content(), view).not.toMatch(VALUES);
    }
    await page.unrouteAll({ behavior: "ignoreErrors" });
    if (release === "this") expect(leaks).toEqual([]);
    else expect(leaks).toContain("/api/v1/secrets");
  });
}
