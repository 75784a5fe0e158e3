/** Sends commands to one bucket through the AWS SDK, which signs and retries them. Adds timeouts and error codes. */
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { DEFAULT_CONNECT_TIMEOUT_MS } from "../../../client/drivers/connect.ts";
import { loadPeer } from "../../../shared/node/peer-dependency.ts";
import { DEFAULT_REQUEST_TIMEOUT_MS, fromServer, notFromServer, storageError, UploadProgress } from "../remote.ts";
import { createClient } from "./client.ts";
import type { S3Options } from "./options.ts";
import { isFromS3, mayNeedChecksum, translate } from "./responses.ts";
import type { Command, Commands, S3Client, Sdk, SdkOutput } from "./sdk.ts";

/** A smaller body goes into the socket's buffer at once, so it shows no progress. */
const MIN_TRACKED_BYTES = 256 * 1024;

export class Bucket {
  readonly name: string;
  readonly connectTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly #options: S3Options;
  #sdk: Sdk | undefined;
  #client: S3Client | undefined;
  #hasResponded = false;
  /** Set once the bucket has demanded checksums. They are not sent before, because MD5 limits an upload's throughput. */
  #needsChecksum = false;

  constructor(name: string, options: S3Options) {
    this.name = name;
    this.connectTimeoutMs = options.connectTimeoutMs ?? DEFAULT_CONNECT_TIMEOUT_MS;
    this.requestTimeoutMs = options.requestTimeoutMs ?? DEFAULT_REQUEST_TIMEOUT_MS;
    this.#options = options;
    this.#client = options.client as S3Client | undefined;
  }

  async send<Name extends keyof Commands>(
    command: Name,
    input: Commands[Name][0],
    ctx: OperationContext,
    timeoutMs: number = this.requestTimeoutMs,
  ): Promise<Commands[Name][1]> {
    if (!this.#hasResponded) await this.#probe(ctx);
    if (!("Body" in input)) return await this.#send(command, input, ctx, timeoutMs);
    if (!this.#needsChecksum) {
      try {
        return await this.#send(command, input, ctx, timeoutMs);
      } catch (error) {
        if (!mayNeedChecksum(error)) throw error;
      }
    }
    const ContentMD5 = createHash("md5").update(input.Body).digest("base64");
    const output = await this.#send(command, { ...input, ContentMD5 }, ctx, timeoutMs);
    this.#needsChecksum = true;
    return output;
  }

  /**
   * Checks the bucket within the connect timeout. This detects wrong settings before an upload, whose rejection may
   * arrive only as a connection reset.
   */
  async #probe(ctx: OperationContext): Promise<void> {
    try {
      await this.#send("ListObjectsV2", { MaxKeys: 1 }, ctx, this.connectTimeoutMs);
    } catch (error) {
      // A denial is not an error here, because a policy may grant access only to the prefix.
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    }
    this.#hasResponded = true;
  }

  async #send(name: keyof Commands, input: object, ctx: OperationContext, timeoutMs: number): Promise<unknown> {
    this.#sdk ??= await loadPeer<Sdk>("@aws-sdk/client-s3");
    this.#client ??= createClient(this.#sdk, this.#options);
    ctx.throwIfDone();
    const command = new this.#sdk[`${name}Command`]({ ...input, Bucket: this.#options.bucket });
    let contentType = "";
    command.middlewareStack.add(
      (next) => async (args) => {
        const result = await next(args);
        contentType = result.response?.headers["content-type"] ?? "";
        return result;
      },
      { step: "build" },
    );
    const progress = "Body" in input ? trackUpload(this.#client, command) : undefined;
    const request = new AbortController();
    const description = `${this.name}: ${name}${"Key" in input ? ` ${String(input.Key)}` : ""}`;
    let output: SdkOutput;
    try {
      const response = this.#client.send(command, { abortSignal: request.signal });
      output = (await fromServer(response, timeoutMs, ctx, progress)) as SdkOutput;
    } catch (error) {
      request.abort();
      ctx.throwIfDone();
      throw translate(description, error as Error);
    }
    if (isFromS3(name, output, contentType)) return output;
    output.Body?.destroy();
    if (this.#hasResponded) throw notFromServer(description, "S3", output.$metadata?.httpStatusCode ?? 200);
    throw storageError("FAILED_PRECONDITION", `${this.name} is not an S3 bucket: check the endpoint and its port`);
  }
}

/** Gives each attempt's body to Node's HTTP handler as a stream. The rest of the SDK sees a buffer, which it can sign and retry. */
function trackUpload(client: S3Client, command: Command): UploadProgress | undefined {
  if (client.config?.requestHandler?.metadata?.handlerProtocol !== "http/1.1") return undefined;
  const progress = new UploadProgress();
  command.middlewareStack.add(
    (next) => (args) => {
      const { request } = args;
      if (!(request.body instanceof Uint8Array) || request.body.length <= MIN_TRACKED_BYTES) return next(args);
      const body = Readable.from(progress.slices(request.body), { highWaterMark: 0 });
      const copy = Object.create(Object.getPrototypeOf(request) as object) as object;
      return next({ ...args, request: Object.assign(copy, request, { body }) });
    },
    { step: "deserialize", priority: "low" },
  );
  return progress;
}
