// A real cluster for the browser: `reckon up`, kubectl, and `reckon console` as any user.

import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

const RECKON = process.env.RECKON_PROGRAM ?? "reckon";
const KUBECTL = process.env.RECKON_KUBECTL ?? "kubectl";
/** Playwright runs in the package's folder. */
const LAUNCHER = "../../tests/launcher.py";

export class Cluster {
  readonly folder = mkdtempSync(join(tmpdir(), "reckon-console-"));
  readonly kubeconfig = join(this.folder, "data/admin.kubeconfig");
  /** The first server's URL, once the cluster has started. */
  server = "";
  private readonly children: ChildProcess[] = [];

  async start(flags: string[]) {
    await this.launcher("start", RECKON, "up", "--data-dir", join(this.folder, "data"), "--api-port=free", ...flags);
    this.server = this.kubectl("config view --minify -o jsonpath={..server}");
  }

  async stop() {
    for (const child of this.children.toReversed()) await stop(child);
    if (this.server) await this.launcher("stop");
    rmSync(this.folder, { recursive: true, force: true });
  }

  private launcher(verb: "start" | "stop", ...command: string[]) {
    return promisify(execFile)(LAUNCHER, [verb, join(this.folder, "up"), ...command]);
  }

  /** Resolves with the first text of the output that matches. */
  private spawn(args: string[], ready: RegExp): Promise<{ child: ChildProcess; match: string }> {
    const child = spawn(RECKON, args, { stdio: ["ignore", "pipe", "pipe"] });
    this.children.push(child);
    return new Promise((resolve, reject) => {
      let output = "";
      const read = (chunk: Buffer) => {
        output += chunk;
        const match = ready.exec(output)?.[0];
        if (match) resolve({ child, match });
      };
      child.stdout.on("data", read);
      child.stderr.on("data", read);
      child.on("error", reject).on("exit", () => reject(new Error(`reckon ${args[0]} ended:\n${output}`)));
    });
  }

  /** Arguments in a string are separated by spaces. */
  kubectl(args: string | string[], input?: unknown): string {
    const own = ["--kubeconfig", this.kubeconfig, "--cache-dir", join(this.folder, "cache")];
    const words = typeof args === "string" ? args.split(" ") : args;
    return execFileSync(KUBECTL, [...own, ...words], { input: JSON.stringify(input), encoding: "utf8", stdio: "pipe" }).trim();
  }

  apply(items: unknown[], user?: string) {
    this.kubectl(`apply -f -${user ? ` ${as(user)}` : ""}`, { apiVersion: "v1", kind: "List", items });
  }

  reckon(...args: string[]): string {
    return execFileSync(RECKON, args, { env: { ...process.env, KUBECONFIG: this.kubeconfig }, encoding: "utf8", stdio: "pipe" });
  }

  /** The spec of a pod that runs a shell script. The cluster must have an agent. */
  scriptSpec(script: string, ...args: string[]) {
    this.reckon("demo-image", "shell:1", "--to", join(this.folder, "data/images"));
    const command = ["sh", "-c", script, ...args];
    const containers = [{ name: "shell", image: "reckon.local/shell:1", imagePullPolicy: "Never", command }];
    return { terminationGracePeriodSeconds: 0, containers };
  }

  /** Runs such a pod, and waits until it is ready. */
  runScript(name: string, script: string, ...args: string[]) {
    this.apply([{ apiVersion: "v1", kind: "Pod", metadata: { name }, spec: this.scriptSpec(script, ...args) }]);
    this.kubectl(`wait pod/${name} --for condition=Ready --timeout 90s`);
  }

  revision(): number {
    return JSON.parse(this.kubectl("get --raw /reckon/v1/revision")).revision;
  }

  /** Sends a signal to a process of `reckon up`, such as `server-1`. */
  signal(member: string, signal: NodeJS.Signals) {
    process.kill(Number(readFileSync(join(this.folder, `data/${member}.pid`), "utf8")), signal);
  }

  /** Starts one more server, as a learner with flags of its own. */
  async addServer(name: string, address: string, flags: string[]) {
    const { token } = JSON.parse(this.reckon("member", "add", name, address, "-o", "json"));
    const own = ["--name", name, "--data-dir", join(this.folder, name), "--listen", address];
    await this.spawn(["server", ...own, "--join", this.server, "--token", token, ...flags], /./);
  }

  /** Starts a mirror of this cluster, on its default port. */
  async mirror(flags: string[]) {
    const { child } = await this.spawn(
      ["mirror", "--kubeconfig", this.kubeconfig, "--data-dir", join(this.folder, "mirror"), ...flags],
      /ready: /,
    );
    return { stop: () => stop(child) };
  }

  /** Starts `reckon console`, as the administrator or as a user who has only the rights that a test binds. */
  async console(user?: string) {
    const kubeconfig = user ? join(this.folder, `${user}.kubeconfig`) : this.kubeconfig;
    if (user) writeFileSync(kubeconfig, this.reckon("kubeconfig", "--user", user));
    const args = ["console", "--kubeconfig", kubeconfig, "--no-browser", "--port", "0"];
    const { child, match } = await this.spawn(args, /http:\S+(?=\n)/);
    const { origin, hash } = new URL(match);
    return { origin, url: (view = "") => `${origin}/console/${view}${hash}`, stop: () => stop(child) };
  }
}

/** kubectl's flags for acting as a user with all rights. */
export const as = (user: string) => `--as ${user} --as-group system:masters`;

async function stop(child: ChildProcess) {
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
  child.kill("SIGTERM");
  await once(child, "exit");
}
