/** Wraps one connection of the `pg` package. Its types are declared here, so that users need no `@types/pg`. */
import type { Duplex } from "node:stream";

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

/** Ignores the type parsers that the application has installed. */
const AS_TEXT = { getTypeParser: () => (text: string) => text };
/** How long a connection stays open for a request to cancel its statement. */
const CANCEL_MS = 1_000;
/** How long the server waits for a client to accept data. */
const STALL_MS = 20_000;

/** Before 15.5 and 16.1, a prepared CALL can fail once its procedure was dropped and created again, as by a restore. */
function replansCalls(version: number): boolean {
  return version >= 150_005 && version !== 160_000;
}

export class Connection {
  readonly client: PgClient;
  /** False once the connection has failed or was closed. */
  isOpen = true;
  /** True once it is known that no other client uses the server process. */
  isOwnSession = false;
  readonly #create: () => PgClient;
  #mayPrepare = false;
  #cancelledWait: string | null = null;

  constructor(create: () => PgClient) {
    const client = create();
    this.#create = create;
    this.client = client;
    client.binary = false;
    client.on("error", () => this.destroy());
    client.on("end", () => (this.isOpen = false));
    client.on("notice", ({ routine, message = "" }) => {
      if (routine === "SyncRepWaitForLSN") this.#cancelledWait = message;
    });
  }

  /** @param name prepares the statement under this name, unless a pooler may run the next one in another session */
  async query(text: string, values?: readonly unknown[], name?: string): Promise<readonly Row[]> {
    const config = { text, values, name: this.#mayPrepare ? name : undefined, rowMode: "array", types: AS_TEXT };
    const { rows = [] } = await this.client.query(config);
    // A cancelled wait for a synchronous standby is only a warning, although a failover could lose the commit.
    if (this.#cancelledWait !== null) throw new Error(this.#cancelledWait);
    return rows;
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
   * @param columns further expressions to return
   * @param isExclusive whether a pooler is known to be in session mode
   */
  async setUp(columns: readonly string[] = [], isExclusive: boolean = false): Promise<Row> {
    const isOwn = `pg_backend_pid() = ${this.client.processID ?? 0}`;
    const settings = `concat(
      CASE WHEN ${isOwn} THEN set_config('enable_seqscan', 'off', false) || set_config('jit', 'off', false) END,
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

  destroy(): void {
    this.isOpen = false;
    this.client.connection?.stream.destroy();
  }
}
