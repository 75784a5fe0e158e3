/** Sends commands to one bucket through the AWS SDK, which signs and retries them. Adds timeouts and error codes. */
import type { QuorateError } from "../../../../errors.ts";
import { loadPeer } from "../../../../shared/node/peer-dependency.ts";
import { hasCode, type OperationContext } from "../../../context/operation-context.ts";
import { DEFAULT_CONNECT_TIMEOUT_MS } from "../../../drivers/connect.ts";
import { authFailed, permissionDenied, unavailable } from "../../../drivers/errors.ts";
import {
  agentOptions,
  connectionFailed,
  DEFAULT_REQUEST_TIMEOUT_MS,
  fromServer,
  reasonOf,
  storageError,
} from "../remote.ts";
import type { S3Options } from "./options.ts";
import type { Commands, ObjectPage, S3Client, Sdk, SdkError } from "./sdk.ts";

export class Bucket {
  readonly name: string;
  readonly connectTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly #bucket: string;
  readonly #config: object;
  #sdk: Sdk | undefined;
  #client: S3Client | undefined;
  #hasResponded = false;

  constructor(name: string, options: S3Options) {
    this.name = name;
    this.connectTimeoutMs = options.connectTimeoutMs ?? DEFAULT_CONNECT_TIMEOUT_MS;
    this.requestTimeoutMs = options.requestTimeoutMs ?? DEFAULT_REQUEST_TIMEOUT_MS;
    this.#bucket = options.bucket;
    this.#config = clientConfig(options);
    this.#client = options.client as S3Client | undefined;
  }

  async send<Name extends keyof Commands>(
    command: Name,
    input: Commands[Name][0],
    ctx: OperationContext,
    timeoutMs: number = this.requestTimeoutMs,
  ): Promise<Commands[Name][1]> {
    if (!this.#hasResponded) await this.#probe(ctx);
    return await this.#send(command, input, ctx, timeoutMs);
  }

  /**
   * Checks the bucket within the connect timeout. This detects wrong settings before an upload, whose rejection may
   * arrive only as a connection reset.
   */
  async #probe(ctx: OperationContext): Promise<void> {
    try {
      const page = await this.#send("ListObjectsV2", { MaxKeys: 1 }, ctx, this.connectTimeoutMs);
      // The SDK treats any 200 response to an upload as a success, so check that the server really speaks S3.
      if ((page as ObjectPage).Name === undefined) {
        throw storageError("FAILED_PRECONDITION", `${this.name} is not an S3 bucket: check the endpoint and its port`);
      }
    } catch (error) {
      // A denial is not an error here, because a policy may grant access only to the prefix.
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    }
    this.#hasResponded = true;
  }

  async #send(name: keyof Commands, input: object, ctx: OperationContext, timeoutMs: number): Promise<unknown> {
    this.#sdk ??= await loadPeer<Sdk>("@aws-sdk/client-s3");
    this.#client ??= withUnsignedParts(new this.#sdk.S3Client(this.#config));
    ctx.throwIfDone();
    const Command = this.#sdk[`${name}Command`];
    const request = new AbortController();
    try {
      const response = this.#client.send(new Command({ ...input, Bucket: this.#bucket }), {
        abortSignal: request.signal,
      });
      return await fromServer(response, timeoutMs, ctx);
    } catch (error) {
      request.abort();
      ctx.throwIfDone();
      throw translate(`${this.name}: ${name}${"Key" in input ? ` ${String(input.Key)}` : ""}`, error as Error);
    }
  }
}

function clientConfig({ endpoint, region, credentials, forcePathStyle, tls }: S3Options): object {
  // With the SDK's limit of 50 connections, open downloads would block all other requests.
  const agent = { maxSockets: Infinity };
  return {
    ...(endpoint && { endpoint: String(endpoint), region: process.env["AWS_REGION"] || "us-east-1" }),
    ...(region && { region }),
    // Copy the credentials, because the SDK modifies the object.
    ...(credentials && { credentials: typeof credentials === "function" ? credentials : { ...credentials } }),
    forcePathStyle: forcePathStyle ?? endpoint !== undefined,
    // Several S3-compatible servers reject the SDK's default CRC headers.
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    // "Expect: 100-continue" costs a new connection and a round trip for each part.
    expectContinueHeader: false,
    requestHandler: { httpAgent: agent, httpsAgent: { ...agent, ...agentOptions(tls) } },
  };
}

/**
 * Disables payload signing for parts, which would hash each part again on the client and the server. The SDK does not
 * sign streamed bodies either.
 */
function withUnsignedParts(client: S3Client): S3Client {
  client.middlewareStack.add(
    (next) => (args) => {
      const { headers } = args.request;
      if ("PartNumber" in args.input) headers["x-amz-content-sha256"] = "UNSIGNED-PAYLOAD";
      return next(args);
    },
    { step: "build" },
  );
  return client;
}

function translate(description: string, error: SdkError): QuorateError {
  const message = `${description}: ${reasonOf(error).split("\n", 1)[0]}`;
  switch (error.name) {
    case "NoSuchKey":
    case "NoSuchUpload":
      return storageError("NOT_FOUND", message, error);
    case "InvalidRange":
      return storageError("OUT_OF_RANGE", message, error);
    case "NoSuchBucket":
      return storageError("FAILED_PRECONDITION", `${message}; create the bucket, or correct its name`, error);
    case "PermanentRedirect":
    case "AuthorizationHeaderMalformed":
      return storageError("FAILED_PRECONDITION", `${message}; set region to the bucket's region`, error);
    case "CredentialsProviderError":
    case "InvalidAccessKeyId":
    case "SignatureDoesNotMatch":
    case "InvalidToken":
    case "InvalidTokenId":
    case "ExpiredToken":
      // Omit the cause, because the response can echo the session token.
      return authFailed(`${message} (${error.name}); check the credentials`);
    case "AccessDenied":
      return permissionDenied(`${message}; allow this action in the user's or bucket's policy`, error);
    case "XMinioStorageFull":
    case "XMinioAdminBucketQuotaExceeded":
    case "QuotaExceeded":
      return storageError("DISK_FULL", `${message}; run gc, or add capacity`, error);
  }
  if (error.message === "Region is missing") {
    return storageError("FAILED_PRECONDITION", `${message}; set the option region, or AWS_REGION`, error);
  }
  const status = error.$metadata?.httpStatusCode;
  if (status === undefined) return connectionFailed(description, error);
  const detail = `${message} (${error.name}, HTTP status ${status})`;
  if (status === 429 || (status >= 500 && status !== 501)) return unavailable(`${detail}; retry later`, error);
  return storageError("STORAGE_FAILED", `${detail}; check the endpoint and the bucket's settings`, error);
}
