/**
 * Writes an audit record for each call once its outcome is known, so that the record also reflects the permission check
 * at apply time.
 */
import { GrpcStatus, type QuorateError } from "../../../errors.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import { LIVENESS_PROBE_HEADER, livenessProbe } from "../../../shared/wire/methods.ts";
import type { Call } from "../grpc-listener.ts";
import type { Access } from "./access.ts";
import { type AuditFields, requestFields, responseFields } from "./audit-fields.ts";
import type { AuditFile } from "./audit-file.ts";

/** Writes the call's record. Only the first outcome counts. */
export type RecordOutcome = (error: QuorateError | null, response?: Uint8Array) => void;

const DENIALS: ReadonlySet<string> = new Set([
  "PERMISSION_DENIED",
  "INVALID_AUTH_TOKEN",
  "AUTH_OLD_REVISION",
  "AUTH_FAILED",
]);

export class Audit {
  readonly #file: AuditFile;
  readonly #access: Access;
  readonly #inFlight = new Set<RecordOutcome>();

  constructor(file: AuditFile, access: Access) {
    this.#file = file;
    this.#access = access;
  }

  /**
   * Starts auditing a call, and returns a function that records its outcome. The user is identified first, because the
   * call may invalidate its own token.
   */
  begin(call: Call, request: Uint8Array): RecordOutcome {
    // Every idle client sends these about once a second. They need no permission and reveal no data.
    if (call.path === livenessProbe.path && call.metadata(LIVENESS_PROBE_HEADER) !== null) return () => undefined;
    const user = this.#access.userOf(call);
    const bytes = new Uint8Array(request);
    const record: RecordOutcome = (error, response) => {
      if (!this.#inFlight.delete(record)) return;
      const operation = operationOf(call);
      const isRejected = error !== null && (this.#isDenial(error, user) || error.status === GrpcStatus.invalidArgument);
      const fields = requestFields(operation, bytes, isRejected);
      if (error === null && response !== undefined) Object.assign(fields, responseFields(operation, response));
      this.#append(call, user, fields, error);
    };
    this.#inFlight.add(record);
    return record;
  }

  /** Records one request on a bidirectional stream, or the refusal of the stream. */
  record(call: Call, fields: AuditFields, error: QuorateError | null): void {
    this.#append(call, this.#access.userOf(call), fields, error);
  }

  async close(): Promise<void> {
    for (const record of this.#inFlight) record(etcdErrors.serverStopped());
    await this.#file.close();
  }

  #append(call: Call, user: string | null, fields: AuditFields, error: QuorateError | null): void {
    const failure = error !== null && this.#isDenial(error, user) ? "denied" : "failed";
    this.#file.append({
      user,
      source: call.isLocal === true ? "local" : call.peer?.address,
      commonName: call.peer?.commonName ?? undefined,
      operation: operationOf(call),
      ...fields,
      verdict: error === null ? "allowed" : failure,
      // Only the code is logged, because the message may quote the request.
      error: error?.code,
    });
  }

  #isDenial({ code }: QuorateError, user: string | null): boolean {
    // For an administrator, these two codes can refer to the user named in the request instead of the caller.
    if (code === "USER_EMPTY" || code === "USER_NOT_FOUND") return !this.#access.isAdministrator(user);
    return DENIALS.has(code);
  }
}

function operationOf({ path }: Call): string {
  const method = path.slice(path.lastIndexOf("/") + 1);
  return path.startsWith("/grpc.health.") ? `Health${method}` : method;
}
