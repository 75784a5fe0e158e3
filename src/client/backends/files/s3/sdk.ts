/**
 * The parts of `@aws-sdk/client-s3` that the storage uses. They are declared here because published types must not
 * import an optional peer dependency.
 */
import type { Readable } from "node:stream";

interface ObjectKey {
  readonly Key: string;
}

export interface UploadId extends ObjectKey {
  readonly UploadId: string;
}

export interface MultipartUpload extends UploadId {
  readonly Initiated?: Date;
}

export interface Part {
  readonly PartNumber: number;
  readonly ETag?: string;
}

export interface ObjectPage {
  readonly Name?: string;
  readonly Contents?: readonly { readonly Key: string; readonly Size: number; readonly LastModified?: Date }[];
  readonly NextContinuationToken?: string;
}

interface UploadPage {
  readonly Uploads?: readonly MultipartUpload[];
  readonly IsTruncated?: boolean;
  readonly NextKeyMarker?: string;
  readonly NextUploadIdMarker?: string;
}

/** The input type (without `Bucket`) and the output type of each command. */
export interface Commands {
  PutObject: [ObjectKey & { Body: Uint8Array }, unknown];
  GetObject: [ObjectKey & { Range: string | undefined }, { Body: Readable }];
  DeleteObject: [ObjectKey, unknown];
  ListObjectsV2: [{ Prefix: string; ContinuationToken: string | undefined }, ObjectPage];
  CreateMultipartUpload: [ObjectKey, UploadId];
  UploadPart: [UploadId & { PartNumber: number; Body: Uint8Array }, { ETag: string }];
  CompleteMultipartUpload: [UploadId & { MultipartUpload: { Parts: Part[] } }, unknown];
  AbortMultipartUpload: [UploadId, unknown];
  ListMultipartUploads: [object, UploadPage];
}

type Handler = (args: { input: object; request: { headers: Record<string, string> } }) => Promise<unknown>;

export interface S3Client {
  readonly middlewareStack: { add(middleware: (next: Handler) => Handler, options: { step: "build" }): void };
  send(command: object, options?: { abortSignal: AbortSignal }): Promise<unknown>;
}

export interface SdkError extends Error {
  readonly $metadata?: { readonly httpStatusCode?: number };
}

export interface Sdk extends Record<`${keyof Commands}Command`, new (input: object) => object> {
  readonly S3Client: new (config: object) => S3Client;
}
