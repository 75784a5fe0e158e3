/** Wraps one connection of the `pg` package. Its types are declared here, so that users need no `@types/pg`. */
import type { Duplex } from "node:stream";
import type { Clock } from "../../../environment.ts";

interface PgConnection {
  readonly stream: Duplex & { unref?(): void };
  connect(portOrPath: number | string, host?: string): void;
  cancel(processId: number, secretKey: unknown): void;
  on(event: "connect" | "error" | "end", listener: () => void): this;
}

export interface PgClient {
  readonly host: string;
  readonly port: number;
  /** The process ID that the server, or a pooler, announced. */
  readonly processID?: number | null;
  readonly secretKey?: unknown;
  readonly connection?: PgConnection;
  /** Whether results arrive in binary format. */
  binary?: boolean;
  connect(): Promise<unknown>;
  query(config: object): Promise<{ readonly rows?: readonly Row[] }>;
  end(): Promise<void>;
  on(event: "error" | "end", listener: () => void): unknown;
  on(event: "notice", listener: (notice: { readonly routine?: string; readonly message?: string }) => void): unknown;
  on(
    event: "notification",
    listener: (notification: {
      readonly channel: string;
      readonly payload?: string;
      readonly processId: number;
    }) => void,
  ): unknown;
}

/** The columns of a row, as text. */
export type Row = readonly (string | null)[];

/** A statement whose response has not arrived in full. */
export interface Pending {
  readonly text: string;
  /** The approximate size of the statement and its values. */
  readonly bytes: number;
  /** When it was sent, or when the last piece of its response arrived. */
  heardAt: number;
}

interface QueryConfig {
  readonly text: string;
  readonly values?: readonly unknown[] | undefined;
  readonly [setting: string]: unknown;
}

/** Ignores the type parsers that the application has installed. */
export const AS_TEXT: object = { getTypeParser: () => (text: string) => text };
const CLOSED_EARLY = "the connection was closed while it opened";
/** How long a connection stays open for a request to cancel its statement. */
const CANCEL_MS = 1_000;
/** How long the server waits for a client to accept data. */
const STALL_MS = 20_000;

/** Before 15.5 and 16.1, a prepared CALL can fail once its procedure was dropped and created again, as by a restore. */
function replansCalls(version: number): boolean {
  return version >= 150_005 && version !== 160_000;
}

function sizeOf(value: unknown): number {
  if (typeof value === "string" || value instanceof Uint8Array) return value.length;
  return Array.isArray(value) ? value.reduce((sum: number, each) => sum + sizeOf(each), 0) : 0;
}

export class Connection {
  readonly client: PgClient;
  /** False once the connection has failed or was closed. */
  isOpen = true;
  /** True once it is known that no other client uses the server process. */
  isOwnSession = false;
  pending: Pending | undefined;
  readonly #create: () => PgClient;
  readonly #clock: Clock;
  #followsData = false;
  #mayPrepare = false;
  #cancelledWait: string | null = null;

  constructor(create: () => PgClient, clock: Clock) {
    const client = create();
    this.#clock = clock;
    this.#create = create;
    this.client = client;
    client.binary = false;
    client.on("error", () => this.destroy());
    client.on("end", () => (this.isOpen = false));
    client.on("notice", ({ routine, message = "" }) => {
      if (routine === "SyncRepWaitForLSN") this.#cancelledWait = message;
    });
  }

  async login(): Promise<void> {
    // Connecting would reopen the socket.
    if (!this.isOpen) throw new Error(CLOSED_EARLY);
    const connecting = this.client.connect();
    this.unref();
    await connecting;
    this.unref();
  }

  /** Rejects when the socket closes. Before `login`, `pg` does not report that. */
  closed(): Promise<never> {
    const { promise, reject } = Promise.withResolvers<never>();
    this.client.connection?.stream.once("close", () => reject(new Error(CLOSED_EARLY)));
    promise.catch(() => undefined);
    return promise;
  }

  /** @param name prepares the statement under this name, unless a pooler may run the next one in another session */
  async query(text: string, values?: readonly unknown[], name?: string): Promise<readonly Row[]> {
    const config = { text, values, name: this.#mayPrepare ? name : undefined, rowMode: "array", types: AS_TEXT };
    const { rows = [] } = await this.send(config);
    // A cancelled wait for a synchronous standby is only a warning, although a failover could lose the commit.
    if (this.#cancelledWait !== null) throw new Error(this.#cancelledWait);
    return rows;
  }

  /** Like `query`, with the settings and the result of `pg`. */
  async send(config: QueryConfig): Promise<{ readonly rows?: readonly Row[] }> {
    if (!this.#followsData) this.onData(() => this.pending && (this.pending.heardAt = this.#clock.now()));
    this.#followsData = true;
    const { text, values } = config;
    const pending = (this.pending = { text, bytes: text.length + sizeOf(values), heardAt: this.#clock.now() });
    try {
      return await this.client.query(config);
    } finally {
      if (this.pending === pending) this.pending = undefined;
    }
  }

  /** Reports each piece that arrives on the open connection, even within a row. Returns a function that stops that. */
  onData(listener: (bytes: number) => void): () => void {
    const stream = this.client.connection?.stream;
    const report = (chunk: Uint8Array): void => listener(chunk.length);
    stream?.on("data", report);
    return () => void stream?.off("data", report);
  }

  /** Whether no pooler is in between. A pooler announces a process ID of its own. */
  async isDirect(): Promise<boolean> {
    const [[pid] = []] = await this.query("SELECT pg_backend_pid()");
    return Number(pid) === this.client.processID;
  }

  /**
   * Changes the session's settings unless a pooler may share it, and finds out whether it can keep prepared statements.
   *
   * The server then closes the connection if this process stops reading: a blocked server process keeps its snapshot and its
   * position in the queue of notifications. And a query that is prepared while a table is almost empty still uses its index.
   * The routines of schema version 6 need standard strings.
   * @param columns further expressions to return
   * @param isExclusive whether a pooler is known to be in session mode
   */
  async setUp(columns: readonly string[] = [], isExclusive: boolean = false): Promise<Row> {
    const isOwn = `pg_backend_pid() = ${this.client.processID ?? 0}`;
    const settings = `concat(
      CASE WHEN ${isOwn} THEN set_config('enable_seqscan', 'off', false) || set_config('jit', 'off', false)
        || set_config('standard_conforming_strings', 'on', false) END,
      CASE WHEN (${isExclusive} OR ${isOwn}) AND current_setting('tcp_user_timeout', true) = '0'
        THEN set_config('tcp_user_timeout', '${STALL_MS}', false) END)`;
    const [[pid, version, , ...rest] = []] = await this.query(
      `SELECT pg_backend_pid(), current_setting('server_version_num'), ${[settings, ...columns].join(", ")}`,
    );
    this.isOwnSession = Number(pid) === this.client.processID;
    this.#mayPrepare = this.isOwnSession && replansCalls(Number(version));
    return rest;
  }

  /** Lets the process exit although the connection is open. */
  unref(): void {
    this.client.connection?.stream.unref?.();
  }

  /** Closes an idle connection in a way that the server does not log as a failure. */
  end(): void {
    this.isOpen = false;
    this.client.end().catch(() => undefined);
  }

  /**
   * Cancels the running statement, and then destroys the connection. A server process that waits for a lock or a standby
   * does not notice that its client has left, so abandoned calls would use up `max_connections`.
   */
  cancel(): void {
    const { processID, secretKey, host, port } = this.client;
    if (!this.isOpen || typeof processID !== "number") return this.destroy();
    this.isOpen = false;
    try {
      const side = this.#create().connection as PgConnection;
      const finish = (): void => {
        side.stream.destroy();
        this.destroy();
      };
      setTimeout(finish, CANCEL_MS).unref();
      side.on("error", finish).on("end", finish);
      side.on("connect", () => side.cancel(processID, secretKey));
      if (host.startsWith("/")) side.connect(`${host}/.s.PGSQL.${port}`);
      else side.connect(port, host);
      side.stream.unref?.();
    } catch {
      this.destroy();
    }
  }

  /** @param error what the running statement fails with */
  destroy(error?: Error): void {
    this.isOpen = false;
    this.client.connection?.stream.destroy(error);
  }
}
