/** Creates the `S3Client` of a storage that was not given one. */
import { Agent } from "node:http";
import { secureAgent } from "../../../shared/node/secure-agent.ts";
import { agentOptions } from "../remote.ts";
import type { S3Options } from "./options.ts";
import type { S3Client, Sdk } from "./sdk.ts";

/** With the SDK's limit of 50 connections, open downloads would block all other requests. */
const AGENT = { keepAlive: true, maxSockets: Infinity };

export function createClient(sdk: Sdk, options: S3Options): S3Client {
  const config = clientConfig(options);
  const agents = {
    httpAgent: new Agent(AGENT),
    httpsAgent: secureAgent({ ...AGENT, ...agentOptions(options.tls) }),
  };
  const client = new sdk.S3Client({ ...config, requestHandler: agents });
  if (client.config.requestHandler.handle !== undefined) return withUnsignedParts(client);
  // Older SDKs need a handler instead of its options. The package of its class differs between versions.
  const Handler = new sdk.S3Client(config).config.requestHandler.constructor as new (options: object) => object;
  return withUnsignedParts(new sdk.S3Client({ ...config, requestHandler: new Handler(agents) }));
}

function clientConfig({ endpoint, region, credentials, forcePathStyle }: S3Options): object {
  return {
    ...(endpoint && { endpoint: String(endpoint), region: process.env["AWS_REGION"] || "us-east-1" }),
    ...(region && { region }),
    // Copy the credentials, because the SDK modifies the object.
    ...(credentials && { credentials: typeof credentials === "function" ? credentials : { ...credentials } }),
    forcePathStyle: forcePathStyle ?? endpoint !== undefined,
    // Several S3-compatible servers reject the SDK's default CRC headers.
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    // "Expect: 100-continue" costs a new connection and a round trip for each part.
    expectContinueHeader: false,
  };
}

/**
 * Disables payload signing for parts, which would hash each part again on the client and the server. The SDK does not
 * sign streamed bodies either.
 */
function withUnsignedParts(client: S3Client): S3Client {
  client.middlewareStack.add(
    (next) => (args) => {
      const { headers } = args.request;
      if ("PartNumber" in args.input) headers["x-amz-content-sha256"] = "UNSIGNED-PAYLOAD";
      return next(args);
    },
    { step: "build" },
  );
  return client;
}
