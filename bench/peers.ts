/** Loads the libraries of a comparison, and calls its servers. */
import { Agent, request } from "node:http";
import { setTimeout as delay } from "node:timers/promises";

const CONNECT_ATTEMPTS = 300;
const CONNECT_INTERVAL_MS = 200;

const agent = new Agent({ keepAlive: true });

/** Sends JSON, and returns the parsed response. `node:http` costs less than `fetch`. */
export function post<T>(url: string, body: unknown, headers?: Readonly<Record<string, string>>): Promise<T> {
  const options = { method: "POST", agent, headers: { "content-type": "application/json", ...headers } };
  return new Promise((resolve, reject) => {
    const call = request(url, options, (response) => {
      let text = "";
      response.on("data", (data) => (text += data));
      response.on("end", () => {
        if ((response.statusCode ?? 500) < 300) resolve(text && JSON.parse(text));
        else reject(new Error(`${url} responded with ${response.statusCode}: ${text}`));
      });
    });
    call.on("error", reject).end(JSON.stringify(body));
  });
}

export async function untilUp<T>(connect: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await connect();
    } catch (error) {
      if (attempt === CONNECT_ATTEMPTS) throw error;
    }
    await delay(CONNECT_INTERVAL_MS);
  }
}

/** The peers are installed only in the benchmark's project, so the compiler cannot see their types. */
export function importPeer<Library>(name: string): Promise<Library> {
  return import(name);
}
