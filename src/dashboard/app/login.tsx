import { type ReactNode, useState } from "react";
import type { SessionInfo } from "../server/protocol.ts";
import { messageOf, request } from "./api.ts";
import { Notice } from "./components/index.ts";
import { Brand } from "./icons.tsx";

/** @param outage why no login can succeed now */
export function Login({
  outage,
  onLogin,
}: {
  outage: string | undefined;
  onLogin: (session: SessionInfo) => void;
}): ReactNode {
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const logIn = (form: HTMLFormElement): void => {
    setError(undefined);
    setBusy(true);
    void request<SessionInfo>("login", Object.fromEntries(new FormData(form)))
      .then(onLogin, (cause) => setError(messageOf(cause)))
      .finally(() => setBusy(false));
  };
  return (
    <main className="login">
      <form
        className="card padded"
        onSubmit={(event) => {
          event.preventDefault();
          logIn(event.currentTarget);
        }}
      >
        <Brand />
        <h1>Log in</h1>
        <span className="muted">Use a cluster account. The dashboard acts with its permissions.</span>
        {(outage ?? error) && <Notice tone="bad">{outage ?? error}</Notice>}
        <label>
          Username
          <input name="name" autoComplete="username" required autoFocus />
        </label>
        <label>
          Password
          <input name="password" type="password" autoComplete="current-password" required />
        </label>
        <button type="submit" className="primary" disabled={isBusy}>
          {isBusy ? "Logging in…" : "Log in"}
        </button>
      </form>
    </main>
  );
}

export function LogOut(): ReactNode {
  const [error, setError] = useState<string>();
  const logOut = (): void => {
    request("logout", {}).then(
      () => location.reload(),
      (cause) => setError(messageOf(cause)),
    );
  };
  return (
    <>
      <button type="button" onClick={logOut}>
        Log out
      </button>
      {error && <Notice tone="bad">{error}</Notice>}
    </>
  );
}
