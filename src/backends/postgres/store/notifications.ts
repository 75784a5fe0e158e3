/** Listens for the announcements of writes. They are only hints: without them, watches poll the log. */

import { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock, Scheduled } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Database } from "../connection/database.ts";
import { classify, isOverLimit } from "../connection/errors.ts";
import type { Connection, Row } from "../connection/pg.ts";
import type { Dialler } from "../connection/target.ts";
import { type Diallers, mayListen } from "../connection/total.ts";
import { applyHint } from "./hints.ts";
import { isRelease } from "./lock-hints.ts";
import type { Routing } from "./routing.ts";

export const SAFETY_POLL_MS = 1_000;
const RECONNECT_MS = 1_000;
/** How often the connection is checked, and how long a check may take. */
const CHECK_MS = 5_000;
/** After this many failures in a row, `listenUrl` is probably wrong. It is reported, and retried less often. */
const MAX_FAILURES = 5;
const SLOW_RECONNECT_MS = 10_000;
const MAX_DECODED = 128;

export interface NotificationSettings extends Diallers {
  /** How often watches poll while there are no notifications. */
  readonly pollMs: number;
}

/** Ignores the "-" with which the schema and hints mark some deletions. */
const prefixOf = (word: string): ByteString => Buffer.from(word, "hex").toString("latin1");

export class Notifications {
  /**
   * Called with the prefixes of the keys that were written, or with null if any may have been.
   * @param isRelease whether the only prefix is the key of a lock's holder or waiter, which was probably deleted
   */
  onChange: (prefixes: readonly ByteString[] | null, isRelease?: boolean) => void = () => undefined;
  readonly #dialler: Dialler;
  readonly #hasOwnUrl: boolean;
  readonly #diallers: Diallers;
  readonly #database: Database;
  readonly #routing: Routing;
  readonly #clock: Clock;
  readonly #pollMs: number;
  readonly #decoded = new Map<string, readonly ByteString[]>();
  /** The latest statement of each connection. */
  readonly #queries = new WeakMap<Connection, Promise<unknown>>();
  #state: "idle" | "connecting" | "listening" | "unavailable" = "idle";
  #connection: Connection | null = null;
  #timer: Scheduled | null = null;
  #failures = 0;
  /** Identifies the attempt to connect that is still wanted. */
  #attempt = 0;
  /** False while the schema has `NOTIFY` turned off. */
  isEnabled = true;

  constructor(database: Database, settings: NotificationSettings, clock: Clock, routing: Routing) {
    const { dialler, listenDialler, pollMs } = settings;
    this.#diallers = settings;
    this.#routing = routing;
    this.#dialler = listenDialler;
    this.#hasOwnUrl = listenDialler !== dialler;
    this.#database = database;
    this.#clock = clock;
    this.#pollMs = pollMs;
    // The connection may lead to a former primary.
    database.identity.onChange(() => this.#connection?.destroy());
    // Watches can poll, but calls and leases cannot do without a connection.
    database.pool.onShortage = () => {
      if (this.isListening && !this.#hasOwnUrl) this.#connection?.end();
    };
  }

  get isListening(): boolean {
    return this.#state === "listening";
  }

  /** How long watches may wait for a notification before they read the log anyway. */
  get pollMs(): number {
    if (!this.isEnabled) return this.#pollMs;
    return this.isListening || this.#state === "idle" ? Math.max(SAFETY_POLL_MS, this.#pollMs) : this.#pollMs;
  }

  /** Starts listening, unless it has already. A client that never watches needs no connection for it. */
  listen(): void {
    if (this.#state === "idle" && this.isEnabled) void outsideTrace(() => this.#connect());
  }

  /** Stops listening until the next `listen`. */
  pause(): void {
    if (this.#state === "unavailable") return;
    this.close();
    this.#state = "idle";
  }

  close(): void {
    if (this.isListening) this.#connection?.end();
    else this.#connection?.destroy();
    this.#attempt++;
    this.#state = "unavailable";
    this.#timer?.cancel();
    this.#connection = null;
    this.#routing.close();
  }

  async #connect(): Promise<void> {
    if (!mayListen(this.#diallers)) return this.close();
    this.#state = "connecting";
    const attempt = ++this.#attempt;
    const { pool, schema } = this.#database;
    if (pool.isShort && !this.#hasOwnUrl) return this.#reconnect();
    try {
      const { connection, opened } = this.#dialler.dial();
      this.#connection = connection;
      this.#after(CHECK_MS, () => connection.destroy());
      await opened;
      // The address may lead to a pooler by now.
      if (!this.#hasOwnUrl && !connection.isOwnSession && !(await connection.isDirect())) {
        connection.end();
        this.#connection = null;
        return this.close();
      }
      this.#receive(connection);
      await connection.query(`LISTEN ${schema.hintChannel}`);
      await this.#subscribe(connection);
      if (this.#hasOwnUrl) await this.#probe(connection);
      if (attempt !== this.#attempt) return;
      await this.#routing.open((text, values) => this.#register(connection, text, values));
      if (attempt !== this.#attempt) return;
      if (!connection.isOpen) throw new Error("the connection was closed");
      this.#state = "listening";
      connection.client.on("end", () => this.#connection === connection && this.#reconnect());
      this.#failures = 0;
      this.#check(connection);
      this.onChange(null);
    } catch (error) {
      if (attempt !== this.#attempt) return;
      this.#connection?.destroy();
      if (!this.#hasOwnUrl && isOverLimit(error)) pool.limit.onRefused(error);
      // The calls and the polls report an outage of the server itself.
      if (this.#hasOwnUrl && ++this.#failures === MAX_FAILURES) {
        const { message } = classify(error, this.#dialler.name);
        logOf(this.#clock).warnOnce(
          `listenUrl does not work, so watches poll every ${this.#pollMs} ms: ${message}`,
          "QUORATE_POSTGRES",
        );
      }
      this.#reconnect();
    }
  }

  #receive({ client }: Connection): void {
    const { schema } = this.#database;
    let hint = { payload: "", processId: 0 };
    client.on("notification", ({ channel, payload = "", processId }) => {
      if (channel !== schema.channel && channel !== schema.hintChannel) return this.#routing.receive(payload, false);
      const keys = hint.processId === processId ? hint.payload : "";
      const isHint = channel === schema.hintChannel;
      hint = { payload: isHint ? payload : "", processId };
      if (isHint) return;
      this.onChange(payload === "" ? null : this.#decode(payload, keys), isRelease(payload, keys));
    });
  }

  /** Every client receives every notification, and most are repetitions. */
  #decode(payload: string, hint: string): readonly ByteString[] {
    const text = hint === "" ? payload : `${payload},${hint}`;
    let decoded = this.#decoded.get(text);
    if (decoded === undefined) {
      if (this.#decoded.size >= MAX_DECODED) this.#decoded.clear();
      decoded = applyHint(payload.split(" "), hint).map(prefixOf);
      this.#decoded.set(text, decoded);
    }
    return decoded;
  }

  /** Throws unless a notification from the store's own connections arrives. A pooler in session mode delivers it. */
  async #probe(connection: Connection): Promise<void> {
    const { pool, schema } = this.#database;
    let received = 0;
    connection.client.on("notification", () => received++);
    using ctx = new OperationContext(this.#clock, { timeoutMs: CHECK_MS });
    await pool.use(ctx, (sender) => sender.query("SELECT pg_notify($1, '')", [schema.channel]));
    // The server sends pending notifications before it ends a response.
    await connection.query("SELECT 1");
    if (received === 0) throw new Error("no notification arrives; give a direct URL of the same database");
    await connection.setUp([], true);
    await this.#subscribe(connection);
  }

  /** It must be the connection's last statement, by which `end_stalled_clients` recognizes a listener. */
  #subscribe(connection: Connection): Promise<unknown> {
    return this.#query(connection, `LISTEN ${this.#database.schema.channel}`);
  }

  async #register(connection: Connection, text: string, values: readonly unknown[]): Promise<readonly Row[]> {
    try {
      return await this.#query(connection, text, values);
    } finally {
      await this.#subscribe(connection).catch(() => {
        connection.destroy();
        if (this.#connection === connection) this.#routing.close();
      });
    }
  }

  /** `pg` deprecates overlapping queries. */
  #query(connection: Connection, text: string, values?: readonly unknown[]): Promise<readonly Row[]> {
    const send = (): Promise<readonly Row[]> => connection.query(text, values);
    const sent = this.#queries.get(connection)?.then(send, send) ?? send();
    this.#queries.set(connection, sent);
    return sent;
  }

  #check(connection: Connection): void {
    this.#after(CHECK_MS, () => {
      this.#after(CHECK_MS, () => connection.destroy());
      this.#subscribe(connection).then(
        () => this.#connection === connection && this.#check(connection),
        () => connection.destroy(),
      );
    });
  }

  #reconnect(): void {
    if (this.#state === "unavailable") return;
    this.#state = "connecting";
    this.#routing.close();
    this.#after(this.#failures < MAX_FAILURES ? RECONNECT_MS : SLOW_RECONNECT_MS, () => void this.#connect());
  }

  #after(ms: number, run: () => void): void {
    this.#timer?.cancel();
    this.#timer = this.#clock.after(ms, run);
  }
}
