/**
 * Implements file sets. Contents are written once to a storage, under a generated name. Metadata is in the store and
 * changes in one transaction, which provides fencing, compare-and-swap, atomic rename and watch. Only `node/` may
 * import Node modules.
 */

import { checkOptions, invalidArgument } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { Backoff } from "../connection/backoff.ts";
import type { CallOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { changes } from "../kv/changes.ts";
import { plain } from "../kv/codec.ts";
import type { Entry } from "../kv/entry.ts";
import { entries } from "../kv/pages.ts";
import { deleteOp, prefixRange } from "../kv/requests.ts";
import { retryTurn } from "../kv/turns.ts";
import type { SessionSource } from "../session/session.ts";
import { Catalog } from "./catalog.ts";
import { defaultStorageOf } from "./default-storage.ts";
import { alreadyExists, notFound } from "./errors.ts";
import { Collector } from "./gc.ts";
import { infoOf, Layout } from "./layout.ts";
import * as rules from "./option-rules.ts";
import { Reader } from "./reader.ts";
import { sourceOf } from "./source.ts";
import { monitored } from "./stalls.ts";
import type { FileStorage } from "./storage.ts";
import { type StoredFile, storedFile } from "./stored-file.ts";
import type {
  FileChange,
  FileContents,
  FileGcOptions,
  FileGcReport,
  FileInfo,
  FileListOptions,
  FilePutOptions,
  FileRenameOptions,
  FilesOptions,
  FileVerifyOptions,
  FileVerifyReport,
  FileWatchOptions,
  FileWriteOptions,
} from "./types.ts";
import { runUpload } from "./upload.ts";
import { verify } from "./verify.ts";

/**
 * A named set of files, with contents in one or more storages and metadata in the cluster.
 *
 * @example
 * ```ts
 * const files = q.files("reports");
 * await files.put("2026/total.txt", "42");
 * console.log(await (await files.get("2026/total.txt"))?.text());
 * ```
 */
export class Files {
  readonly name: string;
  readonly #catalog: Catalog;
  readonly #sessions: SessionSource;
  readonly #given: readonly FileStorage[];

  constructor(sessions: SessionSource, name: string, options?: FilesOptions) {
    is.nameOf("file set")(name, "files", "name");
    const { storage = [], session = sessions } = checkOptions("files", options, rules.FILES);
    if (session.store !== sessions.store)
      throw invalidArgument("files: session belongs to another client: use this client's q.session()");
    this.name = name;
    this.#catalog = new Catalog(sessions.store, new Layout(name));
    this.#sessions = session;
    this.#given = [storage].flat().map((one) => monitored(one, sessions.store.clock));
    const repeated = this.#given.find((one, at, all) => all.findIndex((other) => other.name === one.name) < at);
    if (repeated !== undefined) throw invalidArgument(`files: storage ${repeated.name} is listed twice: list it once`);
  }

  /**
   * Creates or replaces a file. It becomes visible atomically, after every storage has stored it. A failed put
   * closes the stream.
   * @throws QuorateError `FENCED`, `CONFLICT`, `SESSION_LOST`, `OUTCOME_UNKNOWN`, or the error of a storage or the stream
   */
  async put(path: string, contents: FileContents, options?: FilePutOptions): Promise<FileInfo> {
    const source = sourceOf(contents);
    try {
      rules.path(path, "files.put", "path");
      options = rules.checkWrite("files.put", options, rules.PUT);
      using ctx = this.#context(options);
      const storages = await this.#storages();
      const session = await this.#sessions.current(ctx.callOptions());
      return infoOf(await runUpload({ catalog: this.#catalog, storages, session, path, source, options, ctx }));
    } catch (error) {
      source.cancel?.();
      throw error;
    }
  }

  /** Returns the current version of a file, or null if there is none. Its methods read the contents. */
  async get(path: string, options?: CallOptions): Promise<StoredFile | null> {
    rules.path(path, "files.get", "path");
    using ctx = this.#context(checkOptions("files.get", options, is.CALL));
    const { layout, store } = this.#catalog;
    const storages = await this.#storages();
    const file = await this.#catalog.file(path, ctx);
    return file && storedFile(new Reader(file, layout.describe(path), storages), store.clock);
  }

  /** Returns the metadata of a file, or null if there is none. */
  async stat(path: string, options?: CallOptions): Promise<FileInfo | null> {
    rules.path(path, "files.stat", "path");
    using ctx = this.#context(checkOptions("files.stat", options, is.CALL));
    const file = await this.#catalog.file(path, ctx);
    return file && infoOf(file);
  }

  /**
   * Yields files in the byte order of their paths. They are fetched in pages, all at the same revision.
   * @throws QuorateError `COMPACTED` if that revision is compacted during the listing. To continue, pass the last path
   * as `after`.
   */
  async *list(options?: FileListOptions): AsyncGenerator<FileInfo, void, undefined> {
    const { prefix = "", after = "", ...paging } = checkOptions("files.list", options, rules.LIST);
    const { layout, store } = this.#catalog;
    const { key, rangeEnd } = prefixRange(layout.file(prefix));
    const next = `${layout.file(after)}\0`;
    if (next >= rangeEnd) return;
    const range = { key: next > key ? next : key, rangeEnd };
    for await (const entry of entries(store, range, { prefix: layout.files, codec: plain }, paging))
      yield this.#infoIn(entry);
  }

  /**
   * Deletes a file and returns whether it existed. `gc()` frees its space later.
   * @throws QuorateError `FENCED`, `CONFLICT`, `OUTCOME_UNKNOWN`
   */
  async delete(path: string, options?: FileWriteOptions): Promise<boolean> {
    rules.path(path, "files.delete", "path");
    options = rules.checkWrite("files.delete", options, rules.WRITE);
    using ctx = this.#context(options);
    const catalog = this.#catalog;
    const session = await this.#sessions.current(ctx.callOptions());
    for (const backoff = new Backoff(catalog.store.random); ; await ctx.sleep(backoff.next())) {
      const { files, unchanged } = await catalog.snapshot([path], options, ctx);
      if (!files[0]) return false;
      const operations = [deleteOp(catalog.layout.file(path)), ...catalog.unreference(files[0])];
      if ((await catalog.commit(session, unchanged, operations, ctx)) !== null) return true;
    }
  }

  /**
   * Renames a file atomically, without copying its contents.
   * @throws QuorateError `NOT_FOUND`, `ALREADY_EXISTS`, `FENCED`, `CONFLICT`, `OUTCOME_UNKNOWN`
   */
  async rename(from: string, to: string, options?: FileRenameOptions): Promise<FileInfo> {
    rules.path(from, "files.rename", "from");
    rules.path(to, "files.rename", "to");
    options = rules.checkWrite("files.rename", options, rules.RENAME);
    using ctx = this.#context(options);
    const catalog = this.#catalog;
    const { layout, store } = catalog;
    const session = await this.#sessions.current(ctx.callOptions());
    const backoff = new Backoff(store.random);
    for (let isRetry = false; ; isRetry = true) {
      if (isRetry) await ctx.sleep(backoff.next());
      using _turn = isRetry ? await retryTurn(store, layout.file(to), ctx) : null;
      const { files, unchanged } = await catalog.snapshot([from, to], options, ctx);
      const [source, target] = files;
      if (!source) throw notFound(layout.describe(from));
      if (from === to) return infoOf(source);
      if (target && options.overwrite !== true) throw alreadyExists(layout.describe(to));
      const move = [deleteOp(layout.file(from)), ...catalog.publish(to, source, target)];
      const revision = await catalog.commit(session, unchanged, move, ctx);
      if (revision !== null) return infoOf({ ...source, path: to, revision });
    }
  }

  /**
   * Yields every change in order, and resumes after a lost connection.
   * @throws QuorateError `COMPACTED`
   */
  async *watch(options?: FileWatchOptions): AsyncGenerator<FileChange, void, undefined> {
    const { prefix = "", ...rest } = checkOptions("files.watch", options, rules.WATCH);
    const { layout, store } = this.#catalog;
    const events = changes(store, prefixRange(layout.file(prefix)), { prefix: layout.files, codec: plain }, rest);
    for await (const { key: path, revision, entry } of events) {
      if (entry === null) yield { type: "delete", path, revision, file: null };
      else yield { type: "put", path, revision, file: this.#infoIn(entry) };
    }
  }

  /**
   * Reads every copy of every file and reports the bad copies. With `repair`, also rewrites them.
   *
   * It can miss a file that is renamed while it runs.
   */
  async verify(options?: FileVerifyOptions): Promise<FileVerifyReport> {
    options = checkOptions("files.verify", options, rules.VERIFY);
    using ctx = this.#context(options);
    return await verify(this.#catalog, await this.#storages(), options, ctx);
  }

  /**
   * Deletes contents that have been unreferenced for the grace period. It is safe to run at any time.
   *
   * An upload is spared while its session lasts (default TTL: ten minutes), and fails with `SESSION_LOST` afterwards.
   * Its grace period starts at the next `gc()`.
   */
  async gc(options?: FileGcOptions): Promise<FileGcReport> {
    options = checkOptions("files.gc", options, rules.GC);
    using ctx = this.#context(options);
    return await new Collector(this.#catalog, options, ctx).run(await this.#storages());
  }

  #context(options: CallOptions): OperationContext {
    return new OperationContext(this.#catalog.store.clock, { ...options, label: this.#catalog.layout.description });
  }

  #infoIn({ key, value, revision }: Entry): FileInfo {
    return infoOf(this.#catalog.layout.decode(key, value, revision));
  }

  async #storages(): Promise<readonly FileStorage[]> {
    if (this.#given.length > 0) return this.#given;
    const load = defaultStorageOf(this.#catalog.store);
    if (load !== undefined) return [monitored(await load(), this.#catalog.store.clock)];
    throw invalidArgument(
      `${this.#catalog.layout.description} has no storage, and only an embedded single member without peer URLs has a default: ` +
        'pass { storage } that every client can reach, such as directory(path) or s3(options) from "quorate/files"',
    );
  }
}
