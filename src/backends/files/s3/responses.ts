/** Translates the SDK's errors, and tells responses of S3 from those of a proxy or load balancer in front of it. */

import { authFailed, permissionDenied, unavailable } from "../../../client/drivers/errors.ts";
import type { QuorateError } from "../../../errors.ts";
import { connectionFailed, notFromServer, reasonOf, storageError } from "../remote.ts";
import type { Commands, SdkError, SdkOutput } from "./sdk.ts";

/** Error codes that have a status below 500, but that a later attempt may not get. */
const TEMPORARY = new Set([
  "RequestTimeout",
  "IncompleteBody",
  "BadDigest",
  "OperationAborted",
  "InternalError",
  "SlowDown",
]);

/**
 * Whether S3 sent this successful response. The SDK accepts any 2xx response, so a proxy's maintenance page would pass
 * for a stored object, an object's contents or an empty listing.
 */
export function isFromS3(command: keyof Commands, output: SdkOutput, contentType: string): boolean {
  const { requestId, extendedRequestId, httpStatusCode } = output.$metadata ?? {};
  const hasRequestId = (requestId ?? extendedRequestId) !== undefined;
  if (command === "ListObjectsV2") return output.Name !== undefined;
  if (command === "CreateMultipartUpload") return output.UploadId !== undefined;
  if (hasRequestId || httpStatusCode !== 200 || output.Bucket !== undefined) return true;
  // Some S3-compatible servers send no request ID.
  return output.ETag !== undefined && !contentType.startsWith("text/html");
}

/**
 * Whether an upload may have been refused for lack of a checksum, as buckets with Object Lock do. The refusal of a long
 * upload may arrive only as a connection reset.
 */
export function mayNeedChecksum(error: unknown): boolean {
  const { $metadata, message = "", code } = ((error as Error).cause ?? {}) as Partial<SdkError> & { code?: string };
  if (code === "EPIPE" || code === "ECONNRESET") return true;
  return $metadata?.httpStatusCode === 400 && /md5|checksum/i.test(message);
}

export function translate(description: string, error: SdkError): QuorateError {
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
  if (error.Code === undefined) return notFromServer(description, "S3", status);
  const detail = `${message} (${error.name}, HTTP status ${status})`;
  if (TEMPORARY.has(error.name) || status === 408 || status === 429 || (status >= 500 && status !== 501)) {
    return unavailable(`${detail}; retry later`, error);
  }
  return storageError("STORAGE_FAILED", `${detail}; check the endpoint and the bucket's settings`, error);
}
