/** The dashboard's browser app. It talks only to the routes of `src/dashboard/server/`, and renders stored data only as text. */
import "./styles.css";
import { type ReactNode, useEffect, useState } from "react";
import { createRoot } from "react-dom/client";
import type { SessionInfo } from "../server/protocol.ts";
import { events, refresh } from "./api.ts";
import { reloadWithoutAsking } from "./leaving.ts";
import { usePolled } from "./live.ts";
import { Login } from "./login.tsx";
import { Session } from "./permissions.ts";
import { Shell } from "./shell.tsx";
// Last, because it overrides the rules of the pages.
import "./phone.css";

function App(): ReactNode {
  const session = usePolled<SessionInfo>("session", {}, 5_000);
  const [expired, setExpired] = useState(false);
  useEffect(() => {
    const expire = (): void => setExpired(true);
    events.addEventListener("unauthenticated", expire);
    return () => events.removeEventListener("unauthenticated", expire);
  }, []);
  const [lastUser, setLastUser] = useState<string>();
  if (session.data?.user && lastUser === undefined) setLastUser(session.data.user);
  // A user whose login had expired keeps the drafts. Another user must not see them.
  const onLogin = ({ user }: SessionInfo): void => {
    if (user !== lastUser) return reloadWithoutAsking();
    setExpired(false);
    refresh();
  };
  const outage = session.error?.code === "LOGIN_UNAVAILABLE" ? session.error.message : undefined;
  return expired || outage || session.data?.loginRequired ? (
    <Login outage={outage} onLogin={onLogin} />
  ) : (
    <Session value={session.data}>
      <Shell session={session} />
    </Session>
  );
}

// The server has turned the token of `quorate ui` into a cookie, so keep it out of copied links.
const url = new URL(location.href);
if (url.searchParams.has("token")) {
  url.searchParams.delete("token");
  history.replaceState(null, "", url);
}

createRoot(document.getElementById("root") as HTMLElement).render(<App />);
