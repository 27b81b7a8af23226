// Long names, a thousand pods, and narrow windows.

import { expect, type Locator } from "@playwright/test";
import { enter, openView, parameter, signIn, test } from "./fixtures";
import { deployment, namespace, unscheduled } from "./objects";

// Its pods would slow the tests that share a cluster.
test.use({ upFlags: "--servers 1 --agents 0 --simulated-nodes 2" });

const LONG = "payments-reconciliation-worker-europe-west-shard-number-";
const SHARDS = [1, 2, 3, 4, 5, 6, 7, 8];

/** Whether the last character of an element's text is drawn, and not cut off or covered. */
function showsItsEnd(element: Locator): Promise<boolean> {
  return element.evaluate((root) => {
    let last: Node = root;
    while (last.lastChild) last = last.lastChild;
    const range = document.createRange();
    range.selectNodeContents(last);
    range.setStart(last, (last.textContent?.length ?? 1) - 1);
    const { x, y, width, height } = range.getBoundingClientRect();
    return document.elementFromPoint(x + width - 1, y + height / 2) === last.parentElement;
  });
}

test("a table sorts and filters all rows by their values, and the link keeps that", async ({ page, cluster }) => {
  test.setTimeout(240_000);
  cluster.apply([namespace("many"), deployment("many", "zebra", 1)]);
  cluster.kubectl("-n many rollout status deployment/zebra");
  const events = Object.entries({ a: 421, b: 660, c: 34, d: 7300 }).map(([name, seconds]) => ({
    apiVersion: "v1",
    kind: "Event",
    metadata: { namespace: "many", name, labels: { aged: "yes" } },
    involvedObject: { kind: "Pod", namespace: "many", name: `seen-${name}` },
    lastTimestamp: new Date(Date.now() - seconds * 1000).toISOString(),
  }));
  cluster.apply([...events, unscheduled("many", "ant", 1000)]);
  cluster.kubectl("-n many wait deployment/ant --for jsonpath={.status.replicas}=1000 --timeout 150s");

  const { url } = await cluster.console();
  const [main, rows] = [page.getByRole("main"), page.locator("tbody tr[aria-rowindex]")];
  const sortBy = (name: string) => page.getByRole("columnheader").getByRole("button", { name }).click();
  await page.goto(url("resources?ns=many"));
  await expect(main).toContainText("The first 500 objects");

  // The running pod is the last by name, and the oldest.
  for (const column of ["Status", "Age"]) {
    await sortBy(column);
    await expect(main).toContainText("1,001 objects");
    await expect(rows.first()).toContainText("ant-");
    await sortBy(column);
    await expect(rows.first()).toContainText("zebra-");
  }
  await page.reload();
  await expect(rows.first()).toContainText("zebra-");

  await page.goto(url("resources?ns=many"));
  await enter(page, "State", "running");
  await expect(rows).toHaveText([/zebra-/]);
  await enter(page, "State", "");
  await enter(page, "Name contains", "zebra");
  await page.reload();
  await expect(main).toContainText("1 of 1,001 objects");

  await page.goto(url("resources?ns=many&resource=events&labels=aged&sort=Last+Seen"));
  await expect(rows).toHaveText([/seen-c/, /seen-a/, /seen-b/, /seen-d/]);

  // History has too many changes to load, so the server sorts them.
  await page.goto(url("history?ns=many&resource=pods"));
  await expect(page.getByRole("button", { name: "Search further back" })).toBeVisible();
  await expect(page.getByRole("columnheader").getByRole("button")).toHaveText(["Revision", "Time (UTC)"]);
  await sortBy("Revision");
  await expect(rows.first()).toContainText(/zebra-.*created/);
});

test("long names keep their ends, and panels open in view", async ({ page, cluster }) => {
  cluster.apply([namespace("long"), ...SHARDS.map((shard) => deployment("long", LONG + shard, 1, "1.4", "10m"))], "alice");
  await page.goto((await cluster.console()).url("overview?ns=long"));

  for (const width of [800, 1920]) {
    await page.setViewportSize({ width, height: 700 });
    for (const view of ["Timeline", "Workloads", "History"]) {
      await openView(page, view);
      const name = page.locator(`main :is(.lanes, .table) .long-name[title$="${LONG}8"]`).first();
      await name.evaluate((element) => element.scrollIntoView({ block: "center" }));
      expect(await showsItsEnd(name), `${view} at ${width}`).toBe(true);
      expect(await page.evaluate(() => document.documentElement.scrollWidth), `${view} at ${width}`).toBeLessThanOrEqual(width);
    }
  }

  await page.setViewportSize({ width: 800, height: 600 });
  const openers = {
    Timeline: page.getByRole("button", { name: /by alice/ }),
    History: page.getByRole("cell").getByRole("button"),
    Workloads: page.getByRole("button", { name: LONG }),
  };
  for (const [view, opener] of Object.entries(openers)) {
    await openView(page, view);
    await opener.first().click();
    await expect(page.getByRole("complementary").getByRole("link").first(), view).toBeInViewport({ ratio: 1 });
  }

  await openView(page, "Timeline");
  await enter(page, "Name contains", "number-3");
  await expect(page.getByRole("region", { name: "Timeline" }).getByRole("link")).toHaveText([`${LONG}3`]);
  expect(parameter(page, "find")).toBe("number-3");
});

test("the header has one line at 1,280 px, with the user's name", async ({ page, cluster }) => {
  cluster.kubectl("annotate --overwrite namespace kube-system reckon.dev/cluster-name=production-europe-west");
  cluster.kubectl("create serviceaccount on-call");
  await page.setViewportSize({ width: 1280, height: 700 });
  await signIn(page, `${cluster.server}/console/`, cluster.kubectl("create token on-call"));
  await expect(page.getByTitle("Cluster", { exact: true })).toBeVisible();

  const user = page.getByTitle("Signed in as");
  expect((await page.locator("header.top").boundingBox())?.height).toBeLessThan(50);
  expect((await user.boundingBox())?.width).toBeGreaterThan(120);
  expect(await showsItsEnd(user)).toBe(true);
});
