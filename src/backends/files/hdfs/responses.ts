/** Translates WebHDFS responses. The HTTP status is not informative, because most Java exceptions arrive as 403. */

import { authFailed, permissionDenied, unavailable } from "../../../client/drivers/errors.ts";
import type { QuorateError } from "../../../errors.ts";
import type { HttpResponse } from "../../../shared/node/http-client.ts";
import { notFromServer, storageError } from "../remote.ts";
import { USE_HTTP_PORT } from "./settings.ts";

/** Failures to reach a DataNode or NameNode, and blocks without a live replica. Most arrive as a plain `IOException`. */
const OUTAGE = new RegExp(
  [
    "^(BlockMissing|NotReplicatedYet|Connect|ConnectTimeout|Socket|SocketTimeout|NoRouteToHost|UnknownHost|EOF)Exception",
    "StandbyException|in startup mode|Failed on local exception",
    "Failed to find datanode|No active nodes contain this block|Could not obtain (the last )?block|Cannot obtain block length",
    "could only be (written|replicated) to|All datanodes .*are bad|Failed to replace a bad datanode",
    "Unable to create new block|Could not get block locations|Unable to close file",
  ].join("|"),
);

export interface FileStatus {
  readonly fileId: number;
  readonly pathSuffix: string;
  readonly type: string;
  readonly length: number;
  readonly modificationTime: number;
}

export interface WebHdfsBody {
  readonly boolean?: boolean;
  readonly Location?: string;
  readonly FileStatus?: FileStatus;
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

/**
 * Converts an error response. The code is `UNAVAILABLE` if a later attempt or another NameNode may succeed.
 * @param isKnown whether the cluster has responded before, which rules out a wrong address
 */
export function errorOf(server: string, response: HttpResponse, isKnown: boolean): QuorateError {
  const remote = bodyOf(response).RemoteException;
  if (typeof remote?.exception !== "string") return protocolError(server, response, isKnown);
  // A DataNode appends the NameNode's stack trace.
  const [detail = ""] = (remote.message ?? remote.exception).split("\n", 1);
  const message = `${server}: ${detail}`;
  if (OUTAGE.test(`${remote.exception}: ${detail}`) && remote.exception !== "StandbyException") {
    return unavailable(`${message}; check the DataNodes and NameNodes with "hdfs dfsadmin -report"`);
  }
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
  return storageError("STORAGE_FAILED", `${message} (${remote.exception})`);
}

function protocolError(server: string, { status, headers, body }: HttpResponse, isKnown: boolean): QuorateError {
  if (isKnown) return notFromServer(server, "WebHDFS", status);
  if (status === 401) {
    const method = /negotiate/i.test(headers["www-authenticate"] ?? "") ? "Kerberos (SPNEGO)" : "a login";
    const remedy = "use a cluster with simple authentication, or mount HDFS and use directory()";
    return authFailed(`${server} requires ${method}, which hdfs() does not support: ${remedy}`);
  }
  const isRpcPort = body.includes("Hadoop IPC port");
  // A success, a redirect or another API's JSON shows a wrong address. An error page may also be a proxy's, in an outage.
  const isOtherService = isRpcPort || status < 400 || (status === 404 && body.startsWith("{"));
  if (!isOtherService) return notFromServer(server, "WebHDFS", status);
  const problem = isRpcPort ? "is an RPC port" : `is not WebHDFS (HTTP status ${status})`;
  return storageError("FAILED_PRECONDITION", `${server} ${problem}: ${USE_HTTP_PORT}`);
}
