/** Sends the requests of DTM's clients, and those of Quorate's saga steps. `node:http` costs less than `fetch`. */
import { Agent, request } from "node:http";
import { httpUrl, type Subject } from "./plan.ts";

const options = {
  method: "POST",
  agent: new Agent({ keepAlive: true }),
  headers: { "content-type": "application/json" },
};

/** Rejects unless the status is 200. DTM uses other statuses for a transaction that has failed or is still running. */
export function post(url: string, body: unknown): Promise<void> {
  return new Promise((resolve, reject) => {
    const sent = request(url, options, (response) => {
      let text = "";
      response.on("data", (data) => (text += data)).on("error", reject);
      response.on("end", () => {
        if (response.statusCode === 200) resolve();
        else reject(new Error(`${url}: status ${response.statusCode}, ${text}`));
      });
    });
    sent.on("error", reject).end(JSON.stringify(body));
  });
}

export function callDtm({ ports }: Subject, operation: string, body: object): Promise<void> {
  return post(`${httpUrl(ports.server)}/api/dtmsvr/${operation}`, body);
}
