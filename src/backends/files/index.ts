/**
 * `quorate/files`: the storage backends that hold the contents of `q.files()`.
 *
 * @module
 */

export type { TlsOptions } from "../../client/connection/grpc/options.ts";
export { type DirectoryOptions, directory } from "../../client/files/node/directory.ts";
export type { FileStorage, StorageCall, StorageRead, StorageWrite, StoredObject } from "../../client/files/storage.ts";
export type { HdfsOptions } from "./hdfs/settings.ts";
export { hdfs } from "./hdfs/storage.ts";
export type { S3Credentials, S3Options } from "./s3/options.ts";
export { s3 } from "./s3/storage.ts";
