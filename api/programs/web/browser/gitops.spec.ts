// A change by Argo CD leads to its Application and its commit. The test plays the controller.

import { expect } from "@playwright/test";
import { enter, openTab, test } from "./fixtures";
import { configMap, namespace } from "./objects";

const DEFINITION = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "applications.argoproj.io" },
  spec: {
    group: "argoproj.io",
    scope: "Namespaced",
    names: { plural: "applications", kind: "Application" },
    versions: [
      {
        name: "v1alpha1",
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } },
      },
    ],
  },
};

test("a change by Argo CD shows its Application and its commit", async ({ page, cluster }) => {
  const apply = (object: unknown) => cluster.kubectl("apply --server-side --field-manager argocd-controller -f -", object);
  const source = { repoURL: "https://ci:hunter2@git.example.com/shop.git", path: "prices" };
  cluster.apply([namespace("argocd"), namespace("synced"), DEFINITION]);
  cluster.kubectl("wait --for condition=Established crd/applications.argoproj.io");
  apply({
    apiVersion: "argoproj.io/v1alpha1",
    kind: "Application",
    metadata: { namespace: "argocd", name: "shop" },
    spec: { source },
    operation: { sync: { revision: "b".repeat(40) } },
    status: { resources: [{ kind: "ConfigMap", namespace: "synced", name: "prices" }] },
  });
  const prices = configMap("synced", "prices", { tea: "3" });
  const annotations = { "argocd.argoproj.io/tracking-id": "shop:/ConfigMap:synced/prices" };
  apply({ ...prices, metadata: { ...prices.metadata, annotations } });

  await page.goto((await cluster.console()).url("history?ns=synced"));
  await enter(page, "Commit", "cccc");
  await expect(page.getByRole("main")).toContainText("record only the head that they synced");
  await enter(page, "Commit", "bbbb");
  const row = page.getByRole("table", { name: "Changes" }).getByRole("row", { name: "configmaps/prices" });
  await expect(row).toContainText("for Application shop");

  await row.getByRole("button").click();
  const panel = page.getByRole("complementary", { name: "Change" });
  await expect(panel.locator("code").first()).toHaveText("git log bbbbbbbbbbbb -- prices");
  await expect(panel).not.toContainText("hunter2");
  await panel.getByRole("link", { name: "Open the Application" }).click();
  await expect(page.getByRole("heading", { level: 1 })).toContainText("shop");

  await page.goBack();
  await row.getByRole("link", { name: "configmaps/prices" }).click();
  await openTab(page, "Blame");
  await expect(page.getByRole("row", { name: "data.tea" })).toContainText("for Application shop");
});
