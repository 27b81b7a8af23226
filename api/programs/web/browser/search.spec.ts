// The search by name finds what exists and what was deleted, within the user's rights.

import { expect } from "@playwright/test";
import { search, test } from "./fixtures";
import { configMap, deployment, namespace } from "./objects";

test("a search finds existing and deleted objects of any kind", async ({ page, cluster }) => {
  cluster.apply([namespace("near"), namespace("far"), deployment("near", "ledger", 0)]);
  cluster.apply([configMap("near", "old-ledger", { tea: "3" }), configMap("far", "ledger-key", {})]);
  cluster.kubectl("-n near delete configmap old-ledger");
  cluster.kubectl("-n far delete configmap ledger-key");
  cluster.kubectl("-n near create rolebinding eve --clusterrole view --user eve");
  const table = page.getByRole("table", { name: "Objects" });

  await page.goto((await cluster.console("eve")).url("overview?ns=near"));
  await search(page, "Ledger");
  await expect(table.getByRole("row", { name: "old-ledger" })).toContainText("deleted");
  await expect(table).not.toContainText("ledger-key");

  await page.goto((await cluster.console()).url("overview?span=60000"));
  await search(page, "Ledger");
  await expect(table.getByRole("row", { name: "deployments/ledger" })).toContainText("exists");
  await expect(table.getByRole("row", { name: "ledger-key" })).toContainText("deleted");
  await table.getByRole("link", { name: "configmaps/old-ledger" }).click();
  await page.getByRole("navigation", { name: "Tabs" }).getByRole("link", { name: "YAML" }).click();
  await expect(page.getByRole("main")).toContainText('tea: "3"');
});

test("a search of history says what it searched", async ({ page, cluster }) => {
  const served = await cluster.console();
  await page.goto(served.url("history?resource=configmaps&user=nobody"));
  await expect(page.getByText("No changes match")).toBeVisible();
  await expect(page.getByText(/^Searched: changes, from the cluster's creation to/)).toBeVisible();

  await page.goto(served.url("history?resource=configmaps&verb=read"));
  await expect(page.getByText("Nothing matches in the part that was seen")).toBeVisible();
  await expect(page.getByText(/^Not seen.*reads of configmaps/)).toBeVisible();
});

test("a running pod that is not ready is not drawn as good", async ({ page, cluster }) => {
  const spec = { schedulerName: "none", containers: [{ name: "main", image: "example.com/app:1" }] };
  cluster.apply([
    namespace("unready"),
    { apiVersion: "v1", kind: "ServiceAccount", metadata: { namespace: "unready", name: "app" } },
  ]);
  cluster.apply([
    {
      apiVersion: "v1",
      kind: "Pod",
      metadata: { namespace: "unready", name: "app" },
      spec: { ...spec, serviceAccountName: "app" },
    },
  ]);
  cluster.kubectl('-n unready patch pod app --subresource status --type merge -p {"status":{"phase":"Running"}}');

  await page.goto((await cluster.console()).url("resources?resource=pods&ns=unready"));
  await expect(page.getByRole("row", { name: /app.*0\/1/ })).toContainText("NotReady");
});
