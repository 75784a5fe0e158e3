/**
 * Stores objects in S3 or a compatible server. An object's key is `<prefix>/<name>`. An unfinished multipart upload is
 * listed as a temporary object, and deleting that object aborts it, so garbage collection frees the parts that a crash
 * left.
 */
import { createHash } from "node:crypto";
import type { Readable } from "node:stream";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { unavailable } from "../../../client/drivers/errors.ts";
import { borrowingStorages } from "../../../client/files/buffer-reuse.ts";
import { checkFolder, checkObjectName, isObjectName } from "../../../client/files/object-names.ts";
import type {
  FileStorage,
  StorageCall,
  StorageRead,
  StorageWrite,
  StoredObject,
} from "../../../client/files/storage.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { contextOf, download } from "../remote.ts";
import { Bucket } from "./bucket.ts";
import { checkS3Options, type S3Options } from "./options.ts";
import type { MultipartUpload } from "./sdk.ts";
import { upload } from "./upload.ts";

const UPLOAD_SUFFIX = /\.upload-[\da-f]{16}\.tmp$/;

/**
 * Stores file contents in an S3 bucket. Needs the package `@aws-sdk/client-s3`, and connects on first use.
 *
 *     s3({ bucket: "reports", prefix: "files", region: "eu-west-1" })
 *
 * It never destroys a `client` that you pass.
 *
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function s3(options: S3Options): FileStorage {
  return new S3Storage(checkS3Options(options));
}

function temporaryKey({ Key, UploadId }: MultipartUpload): string {
  return `${Key}.upload-${createHash("sha256").update(UploadId).digest("hex").slice(0, 16)}.tmp`;
}

class S3Storage implements FileStorage {
  readonly name: string;
  /** The prefix of every key. It is either empty or ends with a slash. */
  readonly #prefix: string;
  readonly #bucket: Bucket;

  constructor(options: S3Options) {
    const { bucket, prefix, endpoint } = options;
    this.#prefix = prefix ? prefix.replace(/\/?$/, "/") : "";
    this.name = `${endpoint === undefined ? "s3://" : `${String(endpoint)}/`}${bucket}/${this.#prefix}`.slice(0, -1);
    this.#bucket = new Bucket(this.name, options);
    borrowingStorages.add(this);
  }

  /** S3 replaces an object atomically, so `replace` needs no temporary object. */
  async write(name: string, chunks: AsyncIterable<Uint8Array>, options: StorageWrite = {}): Promise<void> {
    using ctx = contextOf(options);
    await upload(this.#bucket, this.#keyOf(name), chunks, options, ctx);
  }

  read(name: string, options: StorageRead = {}): AsyncIterable<Uint8Array> {
    const last = options.end === undefined ? "" : options.end - 1;
    const open = async (offset: number, ctx: OperationContext): Promise<Readable | null> => {
      const Range = offset === 0 && last === "" ? undefined : `bytes=${offset}-${last}`;
      try {
        return (await this.#bucket.send("GetObject", { Key: this.#keyOf(name), Range }, ctx)).Body;
      } catch (error) {
        if (hasCode(error, "OUT_OF_RANGE")) return null;
        throw error;
      }
    };
    return download({ server: this.name, timeoutMs: this.#bucket.requestTimeoutMs, open }, options);
  }

  async *list(folder: string, options: StorageCall = {}): AsyncGenerator<StoredObject> {
    using ctx = contextOf(options);
    const Prefix = `${this.#prefix}${checkFolder(folder)}/`;
    let ContinuationToken: string | undefined;
    do {
      const page = await this.#bucket.send("ListObjectsV2", { Prefix, ContinuationToken }, ctx);
      if (page.IsTruncated && !page.NextContinuationToken) {
        throw unavailable(
          `${this.name}: the listing of ${Prefix} ends early: check that the server supports ListObjectsV2`,
        );
      }
      for (const { Key, Size, LastModified } of page.Contents ?? []) yield* this.#entry(Key, Size, LastModified);
      ContinuationToken = page.NextContinuationToken;
    } while (ContinuationToken);
    let uploads = await this.#uploads(Prefix, Prefix, ctx);
    // MinIO lists the uploads of one exact key or of the whole bucket, but none for a prefix.
    if (uploads.length === 0) uploads = await this.#uploads(undefined, Prefix, ctx);
    for (const pending of uploads) yield* this.#entry(temporaryKey(pending), 0, pending.Initiated);
  }

  async delete(name: string, options: StorageCall = {}): Promise<void> {
    using ctx = contextOf(options);
    const key = this.#keyOf(name);
    const Key = key.replace(UPLOAD_SUFFIX, "");
    if (Key === key) await this.#bucket.send("DeleteObject", { Key }, ctx).catch(ignoreNotFound);
    for (const pending of await this.#uploads(Key, Key, ctx)) {
      if (pending.Key !== key && temporaryKey(pending) !== key) continue;
      await this.#bucket.send("AbortMultipartUpload", { Key, UploadId: pending.UploadId }, ctx).catch(ignoreNotFound);
    }
  }

  #keyOf(name: string): string {
    return this.#prefix + checkObjectName(name);
  }

  /** Returns the listing entry for a key, or an empty array if this storage cannot have written the key. */
  #entry(key: string, size: number, modified: Date | undefined): StoredObject[] {
    const name = key.slice(this.#prefix.length);
    return isObjectName(name) ? [{ name, size, modifiedAt: modified?.getTime() ?? Date.now() }] : [];
  }

  /** Requests the unfinished uploads under `Prefix`, and returns those whose key starts with `wanted`. */
  async #uploads(Prefix: string | undefined, wanted: string, ctx: OperationContext): Promise<MultipartUpload[]> {
    const uploads: MultipartUpload[] = [];
    try {
      for (let markers: object | null = {}; markers !== null;) {
        const input: object = { Prefix, ...markers };
        const page = await this.#bucket.send("ListMultipartUploads", input, ctx);
        uploads.push(...(page.Uploads ?? []).filter(({ Key }) => Key.startsWith(wanted)));
        markers = page.IsTruncated ? { KeyMarker: page.NextKeyMarker, UploadIdMarker: page.NextUploadIdMarker } : null;
      }
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      warnOnce(
        `${this.name}: abandoned multipart uploads are not removed: allow s3:ListBucketMultipartUploads`,
        "QUORATE_UPLOADS_NOT_REMOVED",
      );
    }
    return uploads;
  }
}

function ignoreNotFound(error: unknown): void {
  if (!hasCode(error, "NOT_FOUND")) throw error;
}
