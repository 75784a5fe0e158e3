/** Operations on znodes that the recipes share. */
import type { Connection } from "./connection.ts";
import { ANY_VERSION, type CreateMode, type Decoded, Status } from "./protocol.ts";

/** Collects the watches of several reads. `fired` resolves when one of them fires or its connection ends. */
export class Watch implements Disposable {
  readonly #event = Promise.withResolvers<void>();
  readonly #subscriptions: (() => void)[] = [];
  readonly fired: Promise<void> = this.#event.promise;

  add(connection: Connection, path: string, onDeleted?: () => void): void {
    const unsubscribe = connection.subscribe(path, (isDeleted) => {
      if (isDeleted) onDeleted?.();
      this.#event.resolve();
    });
    this.#subscriptions.push(unsubscribe);
  }

  [Symbol.dispose](): void {
    for (const unsubscribe of this.#subscriptions) unsubscribe();
  }
}

/** Reads a znode. Returns null, and sets no watch, if it is missing. */
export function readNode(
  connection: Connection,
  path: string,
  watch?: Watch,
): Promise<Decoded["GetDataResponse"] | null> {
  watch?.add(connection, path);
  return connection.send(connection.protocol.getData(path, watch !== undefined), Status.noNode);
}

/**
 * Watches an ephemeral znode for its deletion. Returns false if it is missing. This lists its children, because
 * `getData` would download its value, and `exists` would leave a watch on the server if it is missing.
 */
export async function watchNode(
  connection: Connection,
  path: string,
  watch: Watch,
  onDeleted?: () => void,
): Promise<boolean> {
  watch.add(connection, path, onDeleted);
  return (await connection.send(connection.protocol.getChildren(path, true), Status.noNode)) !== null;
}

/** Lists a znode's children. If the znode is missing, the list is empty and `watch` fires when it is created. */
export async function listChildren(connection: Connection, path: string, watch?: Watch): Promise<string[]> {
  const { protocol } = connection;
  watch?.add(connection, path);
  for (;;) {
    const response = await connection.send(protocol.getChildren(path, watch !== undefined), Status.noNode);
    if (response !== null) return response.children;
    if (watch === undefined || (await connection.send(protocol.exists(path, true), Status.noNode)) === null) return [];
  }
}

/**
 * Commits a no-op transaction. This proves that a quorum still knows the session, and makes later reads on the
 * connection current. A ping or read proves neither, and a deposed leader still responds to `sync`.
 */
export async function confirmWithQuorum(connection: Connection): Promise<void> {
  const { protocol } = connection;
  // A denied check is as good as a successful one, because a failed transaction is replicated too.
  await connection.send(protocol.transaction("/", [protocol.check("/", ANY_VERSION)]), Status.noAuth);
}

/** Creates `path` and its ancestors where missing. The server may delete an empty container again at any time. */
export async function createPath(connection: Connection, path: string, mode: CreateMode): Promise<void> {
  const paths: string[] = [];
  for (let ancestor = path; ancestor !== ""; ancestor = parentOf(ancestor)) paths.unshift(ancestor);
  const results = await Promise.allSettled(
    paths.map((each) => connection.send(connection.protocol.create(each, mode), Status.nodeExists, Status.noNode)),
  );
  // The server checks permissions before existence, so creating an existing ancestor may be denied too. Report the
  // deepest failure, and only if that znode is missing.
  const last = results.findLastIndex((result) => result.status === "rejected");
  const failure = results[last];
  if (failure?.status !== "rejected") return;
  const exists = connection.protocol.exists(paths[last] ?? path, false);
  if ((await connection.send(exists, Status.noNode)) === null) throw failure.reason;
}

export function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}
