// Every view passes axe's checks of WCAG 2.2 AA, and fits a screen of 1366 px.

import AxeBuilder from "@axe-core/playwright";
import { expect } from "@playwright/test";
import { as } from "./cluster";
import { signIn, test } from "./fixtures";
import { badRollout, deployment, namespace } from "./objects";

const WCAG = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];

test("the views are accessible, and fit a laptop's screen", async ({ page, cluster }) => {
  test.setTimeout(240_000);
  cluster.kubectl("annotate --overwrite namespace kube-system reckon.dev/cluster-name=production-europe-west");
  cluster.apply([namespace("fit"), deployment("fit", "web", 4)], "alice");
  cluster.kubectl("-n fit rollout status deployment/web");
  const before = cluster.revision();
  cluster.kubectl(`-n fit ${as("carol")} patch deployment web -p ${badRollout("web")}`);
  const bad = JSON.parse(cluster.kubectl("get --raw /reckon/v1/changes?user=carol&namespace=fit")).items[0].revision;
  cluster.kubectl("-n fit create serviceaccount administrator");
  cluster.kubectl("create clusterrolebinding fit --clusterrole cluster-admin --serviceaccount fit:administrator");
  await signIn(page, `${cluster.server}/console/`, cluster.kubectl("-n fit create token administrator"));
  await expect(page.getByRole("button", { name: "Sign out" })).toBeVisible();
  const web = "object?resource=apps/deployments&namespace=fit&name=web";
  const views = [
    "overview?ns=fit",
    "timeline?ns=fit&of=apps/deployments&namespace=fit&name=web",
    `timeline?ns=fit&change=${bad}`,
    "workloads?ns=fit",
    "nodes?ns=fit",
    "resources?ns=fit",
    `diff?ns=fit&from=${before}`,
    `restore?ns=fit&at=${before}`,
    "search?ns=fit&text=web",
    `${web}&tab=why`,
    "history?user=carol",
  ];
  for (const [index, view] of views.entries()) {
    await page.emulateMedia({ colorScheme: index % 2 ? "dark" : "light" });
    await page.goto(`${cluster.server}/console/${view}`);
    await expect(page.getByRole("heading", { level: 1 })).toBeVisible();
    await expect(page.locator("[aria-busy=true]")).toHaveCount(0);
    const { violations } = await new AxeBuilder({ page }).setLegacyMode().withTags(WCAG).analyze();
    const faults = violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`));
    expect.soft(faults, view).toEqual([]);
    expect.soft((await page.locator("header.top").boundingBox())?.height, view).toBeLessThan(50);
  }
  const change = page.getByRole("cell", { name: /web:1\.4 → .*web:1\.5/ }).first();
  await expect(change).toBeInViewport({ ratio: 1 });
  expect(await change.evaluate((cell) => cell.scrollWidth <= cell.clientWidth)).toBe(true);
});
