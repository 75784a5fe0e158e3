import type { Clock } from "../../../../environment.ts";
import type { ResponseHeader } from "../../../../shared/wire/kv.ts";
import * as methods from "../../../../shared/wire/methods.ts";
import { ScriptedMember } from "./scripted-member.ts";

/** A scripted member at a network address, whose cluster, revision and leader a test can change. */
export class AddressedMember extends ScriptedMember {
  readonly address: string;
  memberId: bigint;
  clusterId = 1n;
  /** The cluster's revision. */
  revision = 10;
  /** The number of revisions by which the headers of non-linearizable responses lag behind `revision`. */
  lag = 0;
  leader = 1n;
  term = 1;

  constructor(number: number, clock: Clock) {
    super(`member${number}:1`, clock);
    this.address = this.endpoint;
    this.memberId = BigInt(number);
    this.on(methods.status, () => ({ header: this.header(this.lag), leader: this.leader }))
      .on(methods.range, () => ({ header: this.header(), result: { kvs: [] } }))
      .on(methods.put, () => ({ header: this.header(), result: { prevKv: null } }))
      .on(methods.leaseGrant, () => ({ header: this.header(), ID: 7n, TTL: 30n }));
    this.onStream = (stream) => {
      stream.onRequest = ({ ID }: { ID: bigint }) => stream.send({ header: this.header(this.lag), ID, TTL: 30n });
    };
  }

  header(lag = 0): ResponseHeader {
    return { clusterId: this.clusterId, memberId: this.memberId, revision: this.revision - lag, raftTerm: this.term };
  }
}
