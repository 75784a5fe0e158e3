/**
 * ZooKeeper's requests, encoded with the Jute codec of `node-zookeeper-client`.
 *
 * That package's `Client` is not used. In 1.1.3 it throws from its socket handler on status codes such as "session
 * moved", keeps a partial frame across reconnects, sends queued requests before the credentials, never times out a
 * silent server, reconnects after `close()`, and treats version 0 in a transaction as "any version".
 */
import { loadPeer } from "../../shared/node/peer-dependency.ts";

export const Status = {
  ok: 0,
  connectionLoss: -4,
  unimplemented: -6,
  operationTimeout: -7,
  unknownSession: -12,
  noNode: -101,
  noAuth: -102,
  badVersion: -103,
  noChildrenForEphemerals: -108,
  nodeExists: -110,
  sessionExpired: -112,
  invalidAcl: -114,
  authFailed: -115,
  sessionMoved: -118,
  notReadOnly: -119,
  ephemeralOnLocalSession: -120,
  requestTimeout: -122,
  authSchemeRequired: -124,
  quotaExceeded: -125,
  throttled: -127,
} as const;

export const CreateMode = { persistent: 0, ephemeral: 1, ephemeralSequential: 3, container: 4 } as const;
export type CreateMode = (typeof CreateMode)[keyof typeof CreateMode];

export const Xid = { notification: -1, auth: -4 } as const;
export const NODE_DELETED_EVENT = 2;
export const Permission = { create: 4, all: 31 } as const;
export const ANY_VERSION = -1;
export const NO_DATA: Buffer = Buffer.alloc(0);

const Opcode = {
  create: 1,
  delete: 2,
  exists: 3,
  getData: 4,
  setData: 5,
  getAcl: 6,
  sync: 9,
  getChildren2: 12,
  check: 13,
  multi: 14,
  create2: 15,
  createContainer: 19,
  auth: 100,
  closeSession: -11,
} as const;

/** A znode's metadata. The codec represents 64-bit integers as big-endian buffers. */
export interface Stat {
  readonly czxid: Buffer;
  readonly ephemeralOwner: Buffer;
  readonly version: number;
  readonly numChildren: number;
}

/** The fields that are read from each record. */
export interface Decoded {
  ConnectResponse: { timeOut: number; sessionId: Buffer; passwd: Buffer };
  ReplyHeader: { xid: number; zxid: Buffer; err: number };
  MultiHeader: { type: number; done: boolean; err: number };
  ErrorResponse: unknown;
  WatcherEvent: { type: number; path: string };
  CreateResponse: { path: string };
  ExistsResponse: { stat: Stat };
  GetDataResponse: { data: Buffer | undefined; stat: Stat };
  GetChildren2Response: { children: string[]; stat: Stat };
  GetACLResponse: { acl: { perms: number; id: { scheme: string; id: string } }[] };
}

/** Decodes the next record of a frame. */
export type Reader = <Name extends keyof Decoded>(name: Name) => Decoded[Name];

export interface JuteRecord {
  byteLength(): number;
  serialize(buffer: Buffer, offset: number): number;
  deserialize(buffer: Buffer, offset: number): number;
}

type RecordClasses<Name extends string> = Record<Name, new (...fields: unknown[]) => JuteRecord>;
type RequestName = "Connect" | "Create" | "Delete" | "GetData" | "SetData" | "GetACL" | "CheckVersion";

interface Jute {
  readonly protocol: RecordClasses<keyof Decoded | `${RequestName}Request` | "RequestHeader" | "AuthPacket">;
  readonly data: RecordClasses<"ACL" | "Id">;
}

export interface Request<Result = unknown> {
  readonly opcode: number;
  /** The znode, for error messages. */
  readonly path: string;
  readonly records: readonly JuteRecord[];
  readonly xid?: number;
  readonly decode?: (read: Reader) => Result;
  /** Decodes the status of a response that carries it in the body. */
  readonly decodeStatus?: (read: Reader) => number;
}

export class Protocol {
  readonly #records: Jute["protocol"];
  readonly #acl: readonly JuteRecord[];

  /** @param acl the ACL of the znodes that `create` requests make */
  static async load(acl: "creator" | "open"): Promise<Protocol> {
    const { protocol, data } = await loadPeer<Jute>("node-zookeeper-client/lib/jute/index.js");
    const id = acl === "creator" ? new data.Id("auth", "") : new data.Id("world", "anyone");
    return new Protocol(protocol, [new data.ACL(Permission.all, id)]);
  }

  private constructor(records: Jute["protocol"], acl: readonly JuteRecord[]) {
    this.#records = records;
    this.#acl = acl;
  }

  encodeHandshake(lastZxid: Buffer, { timeOut, sessionId, passwd }: Decoded["ConnectResponse"]): Buffer {
    return frameOf([new this.#records.ConnectRequest(0, lastZxid, timeOut, sessionId, passwd)]);
  }

  encode(xid: number, request: Request): Buffer {
    return frameOf([new this.#records.RequestHeader(xid, request.opcode), ...request.records]);
  }

  reader(frame: Buffer): Reader {
    let offset = 0;
    return <Name extends keyof Decoded>(name: Name) => {
      const record: JuteRecord = new this.#records[name]();
      offset += record.deserialize(frame, offset);
      return record as Decoded[Name];
    };
  }

  auth(credentials: string): Request {
    const records = [new this.#records.AuthPacket(0, "digest", Buffer.from(credentials))];
    return { opcode: Opcode.auth, xid: Xid.auth, path: "/", records };
  }

  /** Builds a request that passes through the leader. The codec has no record for it, but this one has its fields. */
  sync(): Request {
    return { opcode: Opcode.sync, path: "/", records: [new this.#records.GetACLRequest("/")] };
  }

  closeSession(): Request {
    return { opcode: Opcode.closeSession, path: "/", records: [] };
  }

  create(path: string, mode: CreateMode, data: Buffer = NO_DATA): Request<{ path: string; stat: Stat }> {
    return {
      opcode: mode === CreateMode.container ? Opcode.createContainer : Opcode.create2,
      path,
      records: [new this.#records.CreateRequest(path, data, this.#acl, mode)],
      // The codec has no Create2Response, which consists of these two records.
      decode: (read) => ({ path: read("CreateResponse").path, stat: read("ExistsResponse").stat }),
    };
  }

  delete(path: string): Request {
    return { opcode: Opcode.delete, path, records: [new this.#records.DeleteRequest(path, ANY_VERSION)] };
  }

  setData(path: string, data: Buffer, version: number): Request {
    return { opcode: Opcode.setData, path, records: [new this.#records.SetDataRequest(path, data, version)] };
  }

  /** Builds a version check, which is valid only in a transaction. */
  check(path: string, version: number): Request {
    return { opcode: Opcode.check, path, records: [new this.#records.CheckVersionRequest(path, version)] };
  }

  /** Builds a transaction. Its status is that of the first operation that fails. */
  transaction(path: string, operations: readonly Request[]): Request {
    const { MultiHeader } = this.#records;
    const records = operations.flatMap(({ opcode, records: body }) => [
      new MultiHeader(opcode === Opcode.create2 ? Opcode.create : opcode, false, -1),
      ...body,
    ]);
    records.push(new MultiHeader(-1, true, -1));
    return { opcode: Opcode.multi, path, records, decodeStatus: transactionStatus };
  }

  /** Builds an `exists` request. Unlike the other reads, it sets its watch even if the znode is missing. */
  exists(path: string, watch: boolean): Request<Decoded["ExistsResponse"]> {
    return this.#read(Opcode.exists, "ExistsResponse", path, watch);
  }

  getData(path: string, watch: boolean): Request<Decoded["GetDataResponse"]> {
    return this.#read(Opcode.getData, "GetDataResponse", path, watch);
  }

  getChildren(path: string, watch: boolean): Request<Decoded["GetChildren2Response"]> {
    return this.#read(Opcode.getChildren2, "GetChildren2Response", path, watch);
  }

  getAcl(path: string): Request<Decoded["GetACLResponse"]> {
    const records = [new this.#records.GetACLRequest(path)];
    return { opcode: Opcode.getAcl, path, records, decode: (read) => read("GetACLResponse") };
  }

  #read<Name extends keyof Decoded>(opcode: number, name: Name, path: string, watch: boolean): Request<Decoded[Name]> {
    return { opcode, path, records: [new this.#records.GetDataRequest(path, watch)], decode: (read) => read(name) };
  }
}

function frameOf(records: readonly JuteRecord[]): Buffer {
  const length = records.reduce((sum, record) => sum + record.byteLength(), 0);
  const frame = Buffer.allocUnsafe(4 + length);
  let offset = frame.writeInt32BE(length);
  for (const record of records) offset += record.serialize(frame, offset);
  return frame;
}

/**
 * Returns the status of a transaction's first failed operation, or `Status.ok`. In a failed transaction every result
 * has type -1, and those before the failure have status 0.
 */
function transactionStatus(read: Reader): number {
  for (;;) {
    const { type, done, err } = read("MultiHeader");
    if (done || type !== -1) return Status.ok;
    if (err !== Status.ok) return err;
    read("ErrorResponse");
  }
}
