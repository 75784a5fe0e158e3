/** Serves the HTML page, its script and its styles. All URLs are relative, so any base path works. */
import { loadAssets } from "./assets.ts";
import { HttpError, type Incoming, type Reply, reply } from "./http.ts";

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

export async function servePage({ path, fullPath }: Incoming): Promise<Reply> {
  if (path === "app.js") return reply(200, "text/javascript", (await loadAssets()).script);
  if (path === "app.css") return reply(200, "text/css", (await loadAssets()).styles);
  if (path !== "")
    throw new HttpError(404, "NOT_FOUND", `${JSON.stringify(path)} is not found: check the URL and basePath`);
  const lastSegment = fullPath.split("/").at(-1);
  if (lastSegment === "") return reply(200, "text/html", HTML);
  return reply(302, "text/plain", "", { location: `./${lastSegment}/` });
}

export function pathOf(url = "/"): string {
  return url.replace(/\?.*/, "");
}
