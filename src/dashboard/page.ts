/** Serves the HTML page, its script and its styles. All URLs are relative, so any base path works. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { loadAssets } from "./assets.ts";
import { HttpError, send } from "./http.ts";

const HTML = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Quorate</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="app.css">
<script type="module" src="app.js"></script>
</head>
<body><div id="root"></div><noscript>The Quorate dashboard requires JavaScript.</noscript></body>
</html>
`;

/** @param path relative to the base path */
export async function servePage(
  request: IncomingMessage & { readonly originalUrl?: string },
  response: ServerResponse,
  path: string,
): Promise<void> {
  if (path === "app.js") return send(response, 200, "text/javascript", (await loadAssets()).script);
  if (path === "app.css") return send(response, 200, "text/css", (await loadAssets()).styles);
  if (path !== "")
    throw new HttpError(404, "NOT_FOUND", `${JSON.stringify(path)} is not found: check the URL and basePath`);
  // Prefer `originalUrl`, because Express removes the base path from `url`.
  const lastSegment = pathOf(request.originalUrl ?? request.url)
    .split("/")
    .at(-1);
  if (lastSegment === "") return send(response, 200, "text/html", HTML);
  response.setHeader("location", `./${lastSegment}/`);
  send(response, 302, "text/plain", "");
}

export function pathOf(url = "/"): string {
  return url.replace(/\?.*/, "");
}
