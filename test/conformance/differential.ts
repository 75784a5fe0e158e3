/**
 * The same requests to a real etcd and to Quorate, and what each answers, in a form that can be compared.
 *
 * Both start empty, so revisions are equal as long as both did the same. What must differ is left out: the ids of
 * cluster and member, the term, and whatever is said of the machine.
 */
import { create, type DescMessage, fromBinary, type MessageInitShape, toBinary, toJson } from "@bufbuild/protobuf";
import { TestClient } from "../../src/server/member/testing/client.ts";
import { ClusterUnderTest } from "../support/cluster.ts";

export type NormalizedResponse = Record<string, unknown>;

export interface ComparedServer {
  readonly name: "etcd" | "quorate";
  readonly client: TestClient;
}

export class ServerPair {
  readonly etcd: ComparedServer;
  readonly quorate: ComparedServer;
  readonly #clusters: readonly ClusterUnderTest[];

  private constructor(clusters: readonly [ClusterUnderTest, ClusterUnderTest]) {
    this.#clusters = clusters;
    const server = (name: ComparedServer["name"], cluster: ClusterUnderTest): ComparedServer => {
      const [host = "", port] = cluster.member(0).endpoint.split(":");
      return { name, client: new TestClient({ host, port: Number(port) }) };
    };
    this.etcd = server("etcd", clusters[0]);
    this.quorate = server("quorate", clusters[1]);
  }

  static async start(flags: readonly string[] = []): Promise<ServerPair> {
    const etcd = await ClusterUnderTest.start({ size: 1, target: "etcd", flags });
    try {
      return new ServerPair([etcd, await ClusterUnderTest.start({ size: 1, target: "quorate", flags })]);
    } catch (error) {
      await etcd.stop();
      throw error;
    }
  }

  get both(): readonly [ComparedServer, ComparedServer] {
    return [this.etcd, this.quorate];
  }

  async stop(): Promise<void> {
    for (const { client } of this.both) client.close();
    for (const cluster of this.#clusters) await cluster.stop();
  }

  /** Asks both, one after the other. */
  async send<I extends DescMessage, O extends DescMessage>(
    path: string,
    input: I,
    output: O,
    request: MessageInitShape<I>,
  ): Promise<{ etcd: NormalizedResponse; quorate: NormalizedResponse }> {
    const bytes = toBinary(input, create(input, request));
    const sendTo = async ({ client }: ComparedServer): Promise<NormalizedResponse> => {
      const response = await client.raw(path, bytes);
      if (!(response instanceof Uint8Array)) return { ...response };
      return normalize(toJson(output, fromBinary(output, response)));
    };
    return { etcd: await sendTo(this.etcd), quorate: await sendTo(this.quorate) };
  }
}

/** Of what must differ, only whether it is there. */
export function normalize(json: unknown): NormalizedResponse {
  return JSON.parse(JSON.stringify(json), (name, value: unknown) =>
    ["clusterId", "memberId", "raftTerm"].includes(name) ? "given" : value,
  ) as NormalizedResponse;
}
