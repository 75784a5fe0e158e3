/** Serves the HTML page, its script and its styles. All URLs are relative, so any base path works. */
import { loadAssets } from "./assets.ts";
import { HttpError, type Incoming, type Reply, reply } from "./http.ts";

/** @param directory the dashboard's URL relative to the page, escaped for an attribute. The security policy forbids `<base>`. */
const html = (directory: string): string => `<!doctype html>
<html lang="en" data-directory="${directory}">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Quorate</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="${directory}app.css">
<script type="module" src="${directory}app.js"></script>
</head>
<body><div id="root"></div><noscript>The Quorate dashboard requires JavaScript.</noscript></body>
</html>
`;

/** Serves the page with and without a trailing slash. A redirect would loop in servers that remove it, as Next.js does. */
export async function servePage({ path, fullPath }: Incoming): Promise<Reply> {
  if (path === "app.js") return reply(200, "text/javascript", (await loadAssets()).script);
  if (path === "app.css") return reply(200, "text/css", (await loadAssets()).styles);
  if (path !== "")
    throw new HttpError(404, "NOT_FOUND", `${JSON.stringify(path)} is not found: check the URL and basePath`);
  const lastSegment = fullPath.split("/").at(-1);
  if (lastSegment === "") return reply(200, "text/html", html(""));
  const directory = `./${lastSegment}/`;
  // The segment can be a parameter of the application's route, and so any text.
  return reply(200, "text/html", html(directory.replace(/["&'<>]/g, (special) => `&#${special.charCodeAt(0)};`)));
}

export function pathOf(url = "/"): string {
  return url.replace(/\?.*/, "");
}
