import { parseUrl, type UrlSyntax } from "../../../client/drivers/url.ts";
import { checkOptions, invalidArgument, required, rule, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { REMOTE, type RemoteStorageOptions } from "../remote.ts";

/** An access key for S3. */
export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

/** Options for `s3`. */
export interface S3Options extends RemoteStorageOptions {
  /** The name of an existing bucket. */
  readonly bucket: string;
  /** A folder in the bucket, such as `apps/reports`, of at most 512 bytes. Default: none. */
  readonly prefix?: string;
  /** The URL of an S3-compatible server. Default: the AWS SDK's configuration. */
  readonly endpoint?: string | URL;
  /**
   * The bucket's region. By default it comes from the AWS SDK's configuration. If `endpoint` is set, the default is
   * `AWS_REGION`, or `us-east-1` if that variable is not set.
   */
  readonly region?: string;
  /** An access key, or an AWS SDK credential provider. Default: the SDK's provider chain. */
  readonly credentials?: S3Credentials | (() => Promise<S3Credentials>);
  /** Puts the bucket in the path instead of the host name. Default: true if `endpoint` is set. */
  readonly forcePathStyle?: boolean;
  /** Your own `S3Client`, instead of `endpoint`, `region`, `credentials`, `forcePathStyle` and `tls`. */
  readonly client?: { send(command: never): unknown };
}

const MAX_PREFIX_BYTES = 512;
const CLIENT_SETTINGS = ["endpoint", "region", "credentials", "forcePathStyle", "tls"] as const;
const ENDPOINT: UrlSyntax = {
  call: "s3",
  schemes: { https: 443, http: 80 },
  example: "https://minio:9000",
  path: true,
};
const CREDENTIALS = "{ accessKeyId, secretAccessKey } with non-empty strings, or a provider function";

const OPTIONS: Spec<S3Options> = {
  ...REMOTE,
  bucket: required(is.matching(/^(?:\w[\w.-]{2,254}|arn:\S+)$/, 'a bucket name such as "reports", not a URL or path')),
  prefix: rule(`a path of at most ${MAX_PREFIX_BYTES} bytes with no empty, "." or ".." segment`, isPrefix),
  endpoint: (value) => value,
  region: is.matching(/^[\w-]+$/, 'a region such as "eu-west-1"'),
  credentials: is.secret(rule(CREDENTIALS, isCredentials), CREDENTIALS),
  forcePathStyle: is.boolean,
  client: is.secret(is.objectWith("an S3Client", "send"), "an S3Client from @aws-sdk/client-s3"),
};

export function checkS3Options(given: S3Options): S3Options {
  const options = checkOptions("s3", given, OPTIONS);
  const surplus = options.client && CLIENT_SETTINGS.find((name) => name in options);
  if (surplus) throw invalidArgument(`s3: both client and ${surplus} are set: configure ${surplus} on the client`);
  if (options.endpoint === undefined) return options;
  if (parseUrl(options.endpoint, ENDPOINT).scheme === "http" && options.tls !== undefined) {
    throw invalidArgument("s3: tls is set, but the endpoint is not encrypted: use https://, or leave tls out");
  }
  return { ...options, endpoint: String(options.endpoint).trim().replace(/\/$/, "") };
}

function isPrefix(value: unknown): boolean {
  if (typeof value !== "string" || Buffer.byteLength(value) > MAX_PREFIX_BYTES) return false;
  return value === "" || !/[\p{Cc}\p{Surrogate}]|\/\.{0,2}\//u.test(`/${value.replace(/\/?$/, "/")}`);
}

function isCredentials(value: unknown): boolean {
  if (typeof value === "function") return true;
  const { accessKeyId, secretAccessKey } = value as Partial<S3Credentials>;
  return [accessKeyId, secretAccessKey].every((text) => typeof text === "string" && text !== "");
}
