/** Sends WebHDFS requests to the active NameNode, and finds the new one after a failover. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { unavailable } from "../../../client/drivers/errors.ts";
import type { QuorateError } from "../../../errors.ts";
import { HttpClient, HttpFailure } from "../../../shared/node/http-client.ts";
import { connectionFailed, protocolRemedy } from "../remote.ts";
import { bodyOf, errorOf, type WebHdfsBody } from "./responses.ts";
import type { HdfsSettings } from "./settings.ts";

const FIRST_PAUSE_MS = 50;
const MAX_PAUSE_MS = 1_000;

/** The HTTP method of each operation, and the JSON field that its response must contain, or null if it is empty. */
const OPERATIONS = {
  CREATE: ["PUT", "Location"],
  OPEN: ["GET", "Location"],
  DELETE: ["DELETE", "boolean"],
  GETFILESTATUS: ["GET", "FileStatus"],
  RENAME: ["PUT", null],
  LISTSTATUS_BATCH: ["GET", "DirectoryListing"],
} as const;

export type Query = { readonly op: keyof typeof OPERATIONS } & Readonly<Record<string, string>>;

export class NameNodes {
  /** Why the last round of attempts failed, until a request succeeds. */
  lastError: QuorateError | null = null;
  readonly #settings: HdfsSettings;
  readonly #http: HttpClient;
  /** The NameNodes, in the order in which they are tried. The one that served the last request comes first. */
  #origins: readonly string[];
  /** Until a NameNode responds, the likely cause of a failure is a wrong address rather than a failover. */
  #hasResponded = false;

  constructor(settings: HdfsSettings) {
    this.#settings = settings;
    this.#origins = settings.origins;
    this.#http = new HttpClient(settings.tls);
  }

  /** Sends a request to the active NameNode. The request may be sent more than once. */
  async call(path: string, query: Query, ctx: OperationContext): Promise<Required<WebHdfsBody>> {
    const { name, connectTimeoutMs, requestTimeoutMs } = this.#settings;
    const started = performance.now();
    const leftMs = (): number =>
      started + (this.#hasResponded ? requestTimeoutMs : connectTimeoutMs) - performance.now();
    for (let round = 0; ; round++) {
      // The timeout starts short, to skip an unresponsive NameNode, and grows so that a slow one can finish.
      const timeoutMs = Math.min(connectTimeoutMs * 2 ** round, this.#hasResponded ? requestTimeoutMs : Infinity);
      const failures: QuorateError[] = [];
      for (const origin of this.#origins) {
        try {
          return await this.#send(origin, path, query, timeoutMs, ctx);
        } catch (error) {
          ctx.throwIfDone();
          const failure = error instanceof HttpFailure ? connectionFailed(origin, error) : (error as QuorateError);
          if (failure.code !== "UNAVAILABLE") throw failure;
          failures.push(failure);
        }
      }
      const pauseMs = Math.min(FIRST_PAUSE_MS * 2 ** round, MAX_PAUSE_MS);
      const isMisconfigured = failures.every(({ cause }) => cause !== undefined && protocolRemedy(cause));
      const reasons = failures.map(({ message }) => message).join(". ");
      this.lastError = unavailable(`HDFS at ${name} is unavailable. ${reasons}`, failures[0]);
      // Waiting does not help if every DataNode that could serve the request is excluded.
      const isExhausted = "excludedatanodes" in query && /Failed to find datanode|No active nodes/.test(reasons);
      if (isMisconfigured || isExhausted || leftMs() < pauseMs) throw this.lastError;
      await ctx.sleep(pauseMs);
    }
  }

  async #send(
    origin: string,
    path: string,
    query: Query,
    timeoutMs: number,
    ctx: OperationContext,
  ): Promise<Required<WebHdfsBody>> {
    const [method, member] = OPERATIONS[query.op];
    const search = new URLSearchParams({ ...query, "user.name": this.#settings.user }).toString();
    const url = `${origin}/webhdfs/v1${path.split("/").map(encodeURIComponent).join("/")}?${search}`;
    const response = await this.#http.request({ method, url, timeoutMs, signal: ctx.signal });
    const body = bodyOf(response);
    const succeeded = response.status === 200 && (member === null ? response.body.trim() === "" : member in body);
    const error = succeeded ? null : errorOf(origin, response, this.#hasResponded);
    this.#hasResponded ||= succeeded || "RemoteException" in body;
    if (error === null || error.code === "NOT_FOUND") {
      this.#origins = [origin, ...this.#origins.filter((other) => other !== origin)];
    }
    if (error !== null) throw error;
    this.lastError = null;
    return body as Required<WebHdfsBody>;
  }
}
