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
  readonly IsTruncated?: boolean;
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
  HeadObject: [ObjectKey, { ContentLength?: number; ETag?: string }];
  DeleteObject: [ObjectKey, unknown];
  ListObjectsV2: [{ Prefix: string; ContinuationToken: string | undefined }, ObjectPage];
  CreateMultipartUpload: [ObjectKey, UploadId];
  UploadPart: [UploadId & { PartNumber: number; Body: Uint8Array }, { ETag: string }];
  CompleteMultipartUpload: [UploadId & { MultipartUpload: { Parts: Part[] } }, unknown];
  AbortMultipartUpload: [UploadId, unknown];
  ListMultipartUploads: [object, UploadPage];
}

type Handler = (args: {
  input: object;
  request: { headers: Record<string, string>; body?: unknown };
}) => Promise<{ response?: { headers: Record<string, string> } }>;

export interface Command {
  readonly middlewareStack: {
    add(middleware: (next: Handler) => Handler, options: { step: "build" | "deserialize"; priority?: "low" }): void;
  };
}

export interface S3Client {
  readonly config: {
    readonly requestHandler: { readonly handle?: unknown; readonly metadata?: { readonly handlerProtocol?: string } };
  };
  readonly middlewareStack: Command["middlewareStack"];
  send(command: object, options?: { abortSignal: AbortSignal }): Promise<unknown>;
}

interface Metadata {
  readonly httpStatusCode?: number;
  readonly requestId?: string;
  readonly extendedRequestId?: string;
}

/** The fields that show whether S3 sent a successful response. */
export interface SdkOutput {
  readonly $metadata?: Metadata;
  readonly ETag?: string;
  readonly Name?: string;
  readonly Bucket?: string;
  readonly UploadId?: string;
  readonly Body?: Readable;
}

export interface SdkError extends Error {
  readonly $metadata?: Metadata;
  /** The code in S3's error document. */
  readonly Code?: string;
}

export interface Sdk extends Record<`${keyof Commands}Command`, new (input: object) => Command> {
  readonly S3Client: new (config: object) => S3Client;
}
