// Measures the first paint and a move of the slider, and `reckon why` and `reckon plan`, on a cluster with 10,000 pods and 1,000,000 events.
// BENCH_PODS and BENCH_EVENTS choose other sizes.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:http2";
import { join } from "node:path";
import { expect, type Page } from "@playwright/test";
import type { Cluster } from "./cluster";
import { test } from "./fixtures";
import { badRollout, configMap, deployment, namespace } from "./objects";

const PODS = Number(process.env.BENCH_PODS ?? 10_000);
const EVENTS = Number(process.env.BENCH_EVENTS ?? 1_000_000);
const REPLICAS = 100;
const DEPLOYMENTS = Math.ceil(PODS / REPLICAS);
const NAMESPACES = 10;
const CONFIG_MAPS = 1000;
const WRITERS = 64;
/** One write in so many changes a Deployment, which rolls out its pods again. */
const ROLLOUT_EVERY = 20_000;
const [LOADS, MOVES] = [5, 20];
const SETTLE_MS = 1000;
const VIEWS = ["overview", "timeline", "workloads", "nodes", "resources", "history"];

test.use({ upFlags: `--servers 3 --agents 0 --simulated-nodes ${Math.ceil(PODS / 80)}` });

const team = (n: number) => `team-${n % NAMESPACES}`;
const app = (n: number, version = "1") => deployment(team(n), `app-${n}`, REPLICAS, version, "10m");

async function waitForPods(cluster: Cluster) {
  const ready = () => {
    const counts = cluster.kubectl("get deployments -A -o jsonpath={.items[*].status.readyReplicas}").split(" ");
    return counts.reduce((sum, count) => sum + Number(count), 0);
  };
  await expect.poll(ready, { timeout: 1_800_000, intervals: [2000] }).toBe(DEPLOYMENTS * REPLICAS);
}

/** Each write is one event. Those of the controllers come on top. */
async function writeEvents(cluster: Cluster, token: string) {
  const session = connect(cluster.server, { ca: readFileSync(join(cluster.folder, "data/pki/ca.crt")) });
  const patch = async (path: string, body: unknown) => {
    const headers = {
      ":method": "PATCH",
      ":path": path,
      authorization: `Bearer ${token}`,
      "content-type": "application/merge-patch+json",
    };
    const stream = session.request(headers);
    const answered = once(stream, "response");
    stream.end(JSON.stringify(body)).resume();
    const code = (await answered)[0][":status"];
    if (code !== 200) throw new Error(`PATCH ${path}: HTTP ${code}`);
  };
  let written = 0;
  const writer = async () => {
    for (let n = written++; n < EVENTS; n = written++) {
      const [map, rollout] = [n % CONFIG_MAPS, (n / ROLLOUT_EVERY) % DEPLOYMENTS];
      if (n % ROLLOUT_EVERY !== 0)
        await patch(`/api/v1/namespaces/${team(map)}/configmaps/map-${map}`, { data: { n: String(n) } });
      else await patch(`/apis/apps/v1/namespaces/${team(rollout)}/deployments/app-${rollout}`, app(rollout, `2.${n}`));
      if (n % 100_000 === 0) console.log(`${n} of ${EVENTS} events are written`);
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
  session.close();
}

/** Milliseconds until the view is drawn with all its data: since the navigation began, or since the slider moved to `step`. */
function untilDrawn(page: Page, step?: number): Promise<number> {
  return page.evaluate(async (step) => {
    const [began, search] = [step === undefined ? 0 : performance.now(), location.search];
    const slider = document.querySelector("input[type=range]");
    if (step !== undefined) {
      // React does not see a value that is assigned to the element itself.
      Object.getOwnPropertyDescriptor(HTMLInputElement.prototype, "value")?.set?.call(slider, step);
      slider?.dispatchEvent(new Event("input", { bubbles: true }));
    }
    const isDrawn = () =>
      (step === undefined || location.search !== search) &&
      document.querySelector("main h1") &&
      !document.querySelector("[aria-busy=true]");
    do await new Promise(requestAnimationFrame);
    while (!isDrawn());
    await new Promise((painted) => setTimeout(painted));
    return performance.now() - began;
  }, step);
}

function summary(times: number[]): string {
  const sorted = times.map(Math.round).sort((a, b) => a - b);
  return `${sorted[sorted.length >> 1]} / ${sorted.at(-1)}`;
}

/** Times each command from its start to its end, around an incident that is then repaired. */
async function timeCommands(cluster: Cluster) {
  const rows: Record<string, string> = {};
  const time = (title: string, command: string, expected: RegExp) => {
    rows[title] = summary(
      Array.from({ length: LOADS }, () => {
        const began = performance.now();
        expect(cluster.reckon(...command.split(" "))).toMatch(expected);
        return performance.now() - began;
      }),
    );
  };
  time("access --since (target 2000)", "access --since 1", /default\/bench/);
  time("plan --drain (target 2000)", "plan --drain simulated-1", /Pods: [1-9]\d* stop/);
  cluster.kubectl(`-n team-1 patch deployment app-1 -p ${badRollout("app-1")}`);
  await expect.poll(() => cluster.kubectl("-n team-1 get pods -l app=app-1"), { timeout: 60_000 }).not.toContain("Terminating");
  const [why, cause] = ["why deployment/app-1 -n team-1", /Insufficient cpu.*10m → 500/s];
  await expect.poll(() => cluster.reckon(...why.split(" "))).toMatch(cause);
  const at = cluster.revision();
  time("why (target 300)", why, cause);
  time("why -A (target 2000)", "why -A", cause);
  cluster.kubectl("-n team-1 rollout undo deployment/app-1");
  await waitForPods(cluster);
  time("why --at (target 300)", `${why} --at ${at}`, cause);
  const [pod] = cluster.kubectl("-n team-1 get pods -l app=app-1 -o name").split("\n");
  time("why for a pod, with its scores (target 300)", `why ${pod} -n team-1`, /TOTAL/);
  console.table(rows);
}

test("benchmark", async ({ browser, cluster }) => {
  cluster.kubectl("create serviceaccount bench");
  cluster.kubectl("create clusterrolebinding bench --clusterrole cluster-admin --serviceaccount default:bench");
  const token = cluster.kubectl("create token bench --duration 24h");
  cluster.apply([
    ...Array.from({ length: NAMESPACES }, (_, n) => namespace(team(n))),
    ...Array.from({ length: CONFIG_MAPS }, (_, n) => configMap(team(n), `map-${n}`, {})),
    ...Array.from({ length: DEPLOYMENTS }, (_, n) => app(n)),
  ]);
  await waitForPods(cluster);
  const began = Date.now();
  await writeEvents(cluster, token);
  await waitForPods(cluster);
  const range = `span=${Date.now() - began}&end=${new Date().toISOString()}`;

  await timeCommands(cluster);

  const rows: Record<string, Record<string, string>> = {};
  for (const view of VIEWS) {
    const [loads, moves]: [number[], number[]] = [[], []];
    for (let load = 0; load < LOADS; load++) {
      // A new context has an empty cache, and no connection.
      const context = await browser.newContext();
      await context.addInitScript((token) => sessionStorage.setItem("reckon.token", token), token);
      const page = await context.newPage();
      // Starting this tab's processes, and ending the last one's, would otherwise compete with the load.
      await page.waitForTimeout(SETTLE_MS);
      await page.goto(`${cluster.server}/console/${view}?${range}`, { waitUntil: "commit" });
      loads.push(await untilDrawn(page));
      for (let move = 0; move < MOVES / LOADS; move++) {
        await page.waitForTimeout(SETTLE_MS);
        moves.push(await untilDrawn(page, 20 + ((moves.length * 397) % 950)));
        await expect(page.getByRole("main").locator(".notice")).toHaveCount(0);
      }
      await context.close();
    }
    rows[view] = { "first paint (target 1000)": summary(loads), "slider move (target 300)": summary(moves) };
  }
  console.log(
    `${DEPLOYMENTS * REPLICAS} pods, ${EVENTS} clients' events, revision ${cluster.revision()}; median / maximum in ms:`,
  );
  console.table(rows);
});
