/** Runs a real MinIO server on loopback, with one bucket. */
import { join } from "node:path";
import { CreateBucketCommand, S3Client } from "@aws-sdk/client-s3";
import { eventually } from "../../support/eventually.ts";
import { fromConda, type Installable } from "../../support/install.ts";
import { freePort } from "../../support/ports.ts";
import { ServerProcess } from "../../support/server-process.ts";

// Keep the AWS SDK from querying the EC2 instance metadata service. Child processes inherit this variable.
process.env["AWS_EC2_METADATA_DISABLED"] = "true";

export const MINIO: Installable = fromConda("MinIO", ["minio-server=2025.01.20"]);
export const BUCKET = "files";

const CREDENTIALS = { accessKeyId: "quorate", secretAccessKey: "minio-test-secret" };

/** Options of both `s3()` and `S3Client`. */
export interface Connection {
  readonly endpoint: string;
  readonly region: string;
  readonly forcePathStyle: boolean;
  readonly credentials: { readonly accessKeyId: string; readonly secretAccessKey: string };
}

export function connectionTo(port: number): Connection {
  return { endpoint: `http://127.0.0.1:${port}`, region: "us-east-1", forcePathStyle: true, credentials: CREDENTIALS };
}

export class MinioServer implements AsyncDisposable {
  readonly port: number;
  readonly connection: Connection;
  readonly client: S3Client;
  readonly #process = new ServerProcess({
    name: "MinIO",
    env: {
      MINIO_UPDATE: "off",
      MINIO_BROWSER: "off",
      MINIO_CALLHOME_ENABLE: "off",
      MINIO_ROOT_USER: CREDENTIALS.accessKeyId,
      MINIO_ROOT_PASSWORD: CREDENTIALS.secretAccessKey,
    },
  });

  static async start(): Promise<MinioServer> {
    const server = new MinioServer(await freePort());
    const args = ["server", "--quiet", "--certs-dir", "certs", "--address", `127.0.0.1:${server.port}`, "data"];
    server.#process.start(join(MINIO.directory, "bin", "minio"), args);
    const create = (): Promise<unknown> => server.client.send(new CreateBucketCommand({ Bucket: BUCKET }));
    await eventually("MinIO creates a bucket", create, { withinMs: 30_000, everyMs: 200 });
    return server;
  }

  private constructor(port: number) {
    this.port = port;
    this.connection = connectionTo(port);
    // Pass a copy, because the SDK adds a property to the credentials object.
    this.client = new S3Client(structuredClone(this.connection));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.destroy();
    await this.#process.remove();
  }
}
