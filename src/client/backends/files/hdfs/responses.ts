/** Translates WebHDFS responses. The HTTP status is not informative, because most Java exceptions arrive as 403. */
import type { QuorateError } from "../../../../errors.ts";
import type { HttpResponse } from "../../../../shared/node/http-client.ts";
import { authFailed, permissionDenied, unavailable } from "../../../drivers/errors.ts";
import { storageError } from "../remote.ts";
import { USE_HTTP_PORT } from "./settings.ts";

export interface FileStatus {
  readonly pathSuffix: string;
  readonly type: string;
  readonly length: number;
  readonly modificationTime: number;
}

export interface WebHdfsBody {
  readonly boolean?: boolean;
  readonly Location?: string;
  readonly DirectoryListing?: {
    readonly partialListing: { readonly FileStatuses: { readonly FileStatus: readonly FileStatus[] } };
    readonly remainingEntries: number;
  };
  readonly RemoteException?: { readonly exception: string; readonly message: string | null };
}

/** Parses the response body. Returns an empty object if it is not JSON. */
export function bodyOf(response: HttpResponse): WebHdfsBody {
  try {
    return Object(JSON.parse(response.body)) as WebHdfsBody;
  } catch {
    return {};
  }
}

/** Converts an error response. The code is `UNAVAILABLE` if a later attempt or another NameNode may succeed. */
export function errorOf(server: string, response: HttpResponse): QuorateError {
  const remote = bodyOf(response).RemoteException;
  if (remote === undefined) return protocolError(server, response);
  // A DataNode appends the NameNode's stack trace.
  const [detail = ""] = (remote.message ?? remote.exception).split("\n", 1);
  const message = `${server}: ${detail}`;
  switch (remote.exception) {
    case "FileNotFoundException":
      return storageError("NOT_FOUND", message);
    case "StandbyException":
    case "ObserverRetryOnActiveException":
      return unavailable(`${server} is a standby NameNode: list all NameNodes, and check that one is active`);
    case "SafeModeException":
      return unavailable(`${message} Retry when "hdfs dfsadmin -safemode get" reports OFF`);
    case "RetriableException":
      return unavailable(message);
    case "AccessControlException":
    case "SecurityException":
      return permissionDenied(`${message}; set the option user, or grant it access to the directory`);
    case "DSQuotaExceededException":
    case "NSQuotaExceededException":
    case "QuotaByStorageTypeExceededException":
      return storageError("DISK_FULL", `${message}; run gc, or raise the quota`);
  }
  if (detail.includes("directory item limit")) {
    return storageError("DISK_FULL", `${message}; run gc, or raise dfs.namenode.fs-limits.max-directory-items`);
  }
  if (/^Offset=\d+ out of the range/.test(detail)) return storageError("OUT_OF_RANGE", message);
  if (/in startup mode|Failed to find datanode.*excludeDatanodes=(?:null)?$/.test(detail)) return unavailable(message);
  return storageError("STORAGE_FAILED", `${message} (${remote.exception})`);
}

function protocolError(server: string, { status, headers, body }: HttpResponse): QuorateError {
  if (status === 401) {
    const method = /negotiate/i.test(headers["www-authenticate"] ?? "") ? "Kerberos (SPNEGO)" : "a login";
    const remedy = "use a cluster with simple authentication, or mount HDFS and use directory()";
    return authFailed(`${server} requires ${method}, which hdfs() does not support: ${remedy}`);
  }
  if (status >= 500) return unavailable(`${server} responded with HTTP status ${status}`);
  const problem = body.includes("Hadoop IPC port") ? "is an RPC port" : `is not WebHDFS (HTTP status ${status})`;
  return storageError("FAILED_PRECONDITION", `${server} ${problem}: ${USE_HTTP_PORT}`);
}
