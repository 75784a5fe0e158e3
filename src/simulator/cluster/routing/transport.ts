/** One request and one response on each connection of the simulated network, with errors in the form of Node's. */
import type { Address, Connection, Network } from "../../../environment.ts";
import { byteString, bytesOf } from "../../../shared/wire/byte-string.ts";

const CONNECT_TIMEOUT_MS = 1_000;

/** @param text ASCII without a line break */
export async function request(network: Network, address: Address, text: string, signal: AbortSignal): Promise<string> {
  const connection = await network.connect(address, CONNECT_TIMEOUT_MS).catch((error: unknown) => {
    throw Object.assign(error as Error, { syscall: "connect", address: address.host, port: address.port });
  });
  const abort = (): void => connection.destroy();
  signal.addEventListener("abort", abort);
  try {
    signal.throwIfAborted();
    const response = readLine(connection);
    connection.write([bytesOf(`${text}\n`)]);
    return await response;
  } finally {
    signal.removeEventListener("abort", abort);
    connection.destroy();
  }
}

/** @param respond returns null to close the connection without a response */
export async function serve(
  network: Network,
  port: number,
  respond: (text: string) => Promise<string | null>,
): Promise<void> {
  const handle = async (connection: Connection): Promise<void> => {
    const text = await readLine(connection).catch(() => null);
    const response = text === null ? null : await respond(text);
    if (response === null) connection.destroy();
    else connection.write([bytesOf(`${response}\n`)]);
  };
  await network.listen({ host: "0.0.0.0", port }, (connection) => void handle(connection));
}

function readLine(connection: Connection): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = "";
    connection.onData((chunk) => {
      text += byteString(chunk);
      if (text.endsWith("\n")) resolve(text.slice(0, -1));
    });
    connection.onClose((cause) => {
      reject(Object.assign(new Error("the connection was lost", { cause }), { code: "ECONNRESET", syscall: "read" }));
    });
  });
}
