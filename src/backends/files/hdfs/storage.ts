/**
 * Stores objects in HDFS through WebHDFS. The object `<folder>/<object>` is the file
 * `<root>/<folder>/<shard>/<object>`.
 */
import { createHash, randomUUID } from "node:crypto";
import type { Readable } from "node:stream";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { borrowingStorages } from "../../../client/files/buffer-reuse.ts";
import { checkFolder, checkObjectName, isObjectName } from "../../../client/files/object-names.ts";
import type {
  FileStorage,
  StorageCall,
  StorageRead,
  StorageWrite,
  StoredObject,
} from "../../../client/files/storage.ts";
import { contextOf, download, storageError, writeFailure } from "../remote.ts";
import { NameNodes, type Query } from "./name-nodes.ts";
import type { FileStatus } from "./responses.ts";
import { type HdfsOptions, type HdfsSettings, hdfsSettings } from "./settings.ts";
import { Transfer } from "./transfer.ts";

const DATA_NODE_ATTEMPTS = 3;
/** Without `SYNC_BLOCK`, DataNodes acknowledge a file that is only in their page cache. */
const CREATE: Query = { op: "CREATE", createflag: "CREATE,SYNC_BLOCK", overwrite: "false" };

/**
 * Stores file contents in HDFS. Connects on first use, and follows a NameNode failover.
 *
 *     hdfs(["http://nn1:9870/data/files", "http://nn2:9870/data/files"], { user: "reports" })
 *
 * `webhdfs://reports@nn1,nn2/data/files` is the same storage in one URL, and `swebhdfs://` uses TLS. The default ports
 * are 9870 and 9871.
 *
 * After a failover, calls look for the active NameNode for up to `requestTimeoutMs`, and running uploads continue. In
 * safe mode, reads work, uploads fail with `UNAVAILABLE`, and deletions wait for up to `requestTimeoutMs`.
 *
 * @param urls the HTTP address of every NameNode. The path is the root directory; default `/quorate`
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function hdfs(urls: string | URL | readonly (string | URL)[], options?: HdfsOptions): FileStorage {
  return new HdfsStorage(hdfsSettings(urls, options));
}

/**
 * Returns the subdirectory of an object. An HDFS directory holds at most 1,048,576 entries by default, so each folder
 * is spread over 256 subdirectories.
 */
function shardOf(object: string): string {
  return createHash("sha256").update(object.replace(/\..*/, "")).digest("hex").slice(0, 2);
}

class HdfsStorage implements FileStorage {
  readonly name: string;
  readonly #settings: HdfsSettings;
  readonly #nameNodes: NameNodes;

  constructor(settings: HdfsSettings) {
    this.name = settings.name;
    this.#settings = settings;
    this.#nameNodes = new NameNodes(settings);
    borrowingStorages.add(this);
  }

  get lastError(): Error | null {
    return this.#nameNodes.lastError;
  }

  async write(name: string, chunks: AsyncIterable<Uint8Array>, options: StorageWrite = {}): Promise<void> {
    using ctx = contextOf(options);
    const destination = this.#pathOf(name);
    const path = options.replace ? temporary(destination) : destination;
    const transfer = await this.#connect("PUT", path, CREATE, ctx);
    try {
      await transfer.upload(chunks);
    } catch (error) {
      if (isReset(error)) await this.#checkWritable(temporary(destination), ctx);
      throw error;
    }
    if (!options.replace) return;
    await this.#rename(path, destination, ctx).catch((error: unknown) => {
      throw writeFailure(error);
    });
  }

  read(name: string, options: StorageRead = {}): AsyncIterable<Uint8Array> {
    const { end } = options;
    const open = async (offset: number, ctx: OperationContext): Promise<Readable | null> => {
      const range = { offset: String(offset), ...(end !== undefined && { length: String(end - offset) }) };
      try {
        return await (await this.#connect("GET", this.#pathOf(name), { op: "OPEN", ...range }, ctx)).download();
      } catch (error) {
        if (hasCode(error, "OUT_OF_RANGE")) return null;
        throw error;
      }
    };
    return download({ server: `HDFS at ${this.name}`, timeoutMs: this.#settings.requestTimeoutMs, open }, options);
  }

  async *list(folder: string, options: StorageCall = {}): AsyncGenerator<StoredObject> {
    using ctx = contextOf(options);
    const directory = `${this.#settings.root}/${checkFolder(folder)}`;
    for await (const { pathSuffix: shard, type } of this.#entries(directory, ctx)) {
      if (type !== "DIRECTORY" || !/^[\da-f]{2}$/.test(shard)) continue;
      for await (const entry of this.#entries(`${directory}/${shard}`, ctx)) {
        const name = `${folder}/${entry.pathSuffix}`;
        if (entry.type !== "FILE" || !isObjectName(name) || shardOf(entry.pathSuffix) !== shard) continue;
        yield { name, size: entry.length, modifiedAt: entry.modificationTime };
      }
    }
  }

  async delete(name: string, options: StorageCall = {}): Promise<void> {
    using ctx = contextOf(options);
    await this.#nameNodes.call(this.#pathOf(name), { op: "DELETE" }, ctx);
  }

  async #rename(path: string, destination: string, ctx: OperationContext): Promise<void> {
    const idOf = async (file: string): Promise<number> =>
      (await this.#nameNodes.call(file, { op: "GETFILESTATUS" }, ctx)).FileStatus.fileId;
    const id = await idOf(path);
    try {
      await this.#nameNodes.call(path, { op: "RENAME", destination, renameoptions: "OVERWRITE" }, ctx);
    } catch (error) {
      // If the response is lost, the request is sent again, and by then the file has its new name.
      if (!hasCode(error, "NOT_FOUND") || (await idOf(destination)) !== id) throw error;
    }
  }

  #pathOf(name: string): string {
    const [folder, object = ""] = checkObjectName(name).split("/");
    return `${this.#settings.root}/${folder}/${shardOf(object)}/${object}`;
  }

  async *#entries(path: string, ctx: OperationContext): AsyncGenerator<FileStatus> {
    try {
      for (let query: Query = { op: "LISTSTATUS_BATCH" }; ;) {
        const { DirectoryListing: page } = await this.#nameNodes.call(path, query, ctx);
        const entries = page.partialListing.FileStatuses.FileStatus;
        yield* entries;
        const last = entries.at(-1);
        if (last === undefined || page.remainingEntries === 0) return;
        if (last.pathSuffix === query["startafter"]) {
          throw storageError(
            "STORAGE_FAILED",
            `HDFS at ${this.name} repeats a page of ${path}: connect to the NameNode directly`,
          );
        }
        // Hadoop 3.5 ignores `startafter` unless the parameter's name is in lower case.
        query = { ...query, startafter: last.pathSuffix };
      }
    } catch (error) {
      if (!hasCode(error, "NOT_FOUND")) throw error;
    }
  }

  /**
   * Connects to a DataNode, excluding those that have failed. Otherwise the NameNode would keep redirecting to a dead
   * DataNode for about ten minutes.
   */
  async #connect(method: string, path: string, query: Query, ctx: OperationContext): Promise<Transfer> {
    const excluded: string[] = [];
    let url = await this.#locate(path, query, ctx);
    for (;;) {
      try {
        return await Transfer.connect(method, url, this.#settings, ctx);
      } catch (error) {
        if (excluded.push(url.hostname) === DATA_NODE_ATTEMPTS) throw error;
        url = await this.#locate(path, { ...query, excludedatanodes: excluded.join(",") }, ctx).catch(() => {
          ctx.throwIfDone();
          throw error;
        });
      }
    }
  }

  async #locate(path: string, query: Query, ctx: OperationContext): Promise<URL> {
    const url = new URL((await this.#nameNodes.call(path, { ...query, noredirect: "true" }, ctx)).Location);
    if (url.protocol === "https:" || !this.name.startsWith("https:")) return url;
    const message = `HDFS at ${this.name} redirects to ${url.origin}, which is not encrypted: enable HTTPS on the DataNodes`;
    throw storageError("FAILED_PRECONDITION", message);
  }

  /**
   * Tries a one-byte upload to find out why an upload failed. A DataNode that rejects a long upload resets the
   * connection and its error is lost, but a short upload receives the error.
   */
  async #checkWritable(path: string, ctx: OperationContext): Promise<void> {
    await (await this.#connect("PUT", path, CREATE, ctx)).upload([new Uint8Array(1)]);
    await this.#nameNodes.call(path, { op: "DELETE" }, ctx);
  }
}

function temporary(path: string): string {
  return `${path}.${randomUUID()}.tmp`;
}

function isReset(error: unknown): boolean {
  if (!hasCode(error, "UNAVAILABLE")) return false;
  const code = (error as { cause?: NodeJS.ErrnoException }).cause?.code;
  return code === "EPIPE" || code === "ECONNRESET";
}
