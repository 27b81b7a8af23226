// Requests to the API, and its errors.

import { parseJson } from "./exact-json";
import { noteGaps } from "./gaps";
import { session, setToken, token } from "./session";

export type Query = Record<string, string | number | boolean | undefined>;

export const TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io";

/** A `Status` that the server sent. The code is 0 if it did not answer. */
export class ApiError extends Error {
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

export const codeOf = (error: unknown) => (error instanceof ApiError ? error.code : undefined);

/** Empty and false values are left out. */
export function withQuery(path: string, query: Query = {}): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "" && value !== false);
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return text ? `${path}?${text.replaceAll("%3A", ":").replaceAll("%2F", "/")}` : path;
}

/** One segment of a path. A name from a link must not lead to another route. */
export function segment(text: string): string {
  return text === "." || text === ".." ? "-" : encodeURIComponent(text).replaceAll("%3A", ":");
}

export const pathAt = (at: string, path: string) => (at ? `/at/${segment(at)}${path}` : path);

interface Options {
  signal?: AbortSignal;
  accept?: string;
  /** Makes it a POST. */
  body?: unknown;
  /** The id by which the request's outcome can be looked up. */
  auditId?: string;
}

export async function request(
  url: string,
  { signal, accept = "application/json", body, auditId }: Options = {},
): Promise<Response> {
  const bearer = token();
  const headers: Record<string, string> = { Accept: accept };
  if (bearer) headers.Authorization = `Bearer ${bearer}`;
  if (body) headers["Content-Type"] = "application/json";
  if (auditId) headers["Audit-Id"] = auditId;
  let response: Response;
  try {
    const method = body ? "POST" : "GET";
    response = await fetch(url, { method, headers, signal, body: JSON.stringify(body), cache: "no-store", redirect: "error" });
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new ApiError(0, session.settings.proxy ? "'reckon console' does not answer" : "the server does not answer");
  }
  noteGaps(url, response.headers.get("Warning"));
  if (response.ok) return response;
  const status = await response.json().catch(() => ({}));
  const message: string = status.message ?? `HTTP ${response.status}`;
  if (response.status === 401 && bearer && bearer === token()) {
    session.error = session.settings.proxy ? message : "the token is not valid, or has expired";
    setToken(null);
  }
  throw new ApiError(response.status, message);
}

export async function json<T>(url: string, options?: Options): Promise<T> {
  return parseJson<T>(await (await request(url, options)).text());
}
