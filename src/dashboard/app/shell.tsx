/** The sidebar, and the page that the URL selects. */
import { Component, type ReactNode, useEffect, useRef, useState } from "react";
import type { SessionInfo } from "../server/protocol.ts";
import { messageOf } from "./api.ts";
import { ReadOnly } from "./components/action.tsx";
import { Confirmations } from "./components/confirmation.tsx";
import { Badge, Empty, type Live, Loaded, Notice } from "./components/index.ts";
import { Toasts } from "./components/toast.tsx";
import { useIsHeld } from "./hold.ts";
import { Brand, PageIcon } from "./icons.tsx";
import { useIsStoreDown } from "./live.ts";
import { LogOut } from "./login.tsx";
import { GROUPS, PAGES } from "./pages/index.ts";
import { mayWrite } from "./permissions.ts";
import { href, useLocation, useParams } from "./router.ts";

export function Shell({ session: { data, error } }: { session: Live<SessionInfo> }): ReactNode {
  const { path, query } = useLocation();
  const params = useParams();
  const isStoreDown = useIsStoreDown();
  const current = path === "" ? PAGES[0] : PAGES.find((page) => page.path === path);
  const main = useRef<HTMLElement>(null);
  const isFirstPage = useRef(true);
  const [isMenuOpen, setMenuOpen] = useState(false);
  useEffect(() => {
    setMenuOpen(false);
    if (!isFirstPage.current && !main.current?.contains(document.activeElement)) {
      main.current?.focus();
      window.scrollTo(0, 0);
    }
    isFirstPage.current = false;
  }, [path, query]);
  useEffect(() => {
    document.addEventListener("keydown", focusSearch);
    return () => document.removeEventListener("keydown", focusSearch);
  }, []);
  return (
    <div className="shell">
      <button type="button" className="skip" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <aside data-open={isMenuOpen || undefined}>
        <Brand />
        <button
          type="button"
          className="menu-button"
          aria-expanded={isMenuOpen}
          onClick={() => setMenuOpen(!isMenuOpen)}
        >
          Menu
        </button>
        <nav aria-label="Pages">
          {GROUPS.map((group) => (
            <div key={group}>
              <small>{group}</small>
              {PAGES.filter((page) => page.group === group).map((page) => (
                <a
                  key={page.path}
                  href={href(page.path)}
                  aria-current={page === current ? "page" : undefined}
                  onClick={() => setMenuOpen(false)}
                >
                  <PageIcon path={page.path} />
                  {page.title}
                </a>
              ))}
            </div>
          ))}
        </nav>
        <footer>
          <div className="row">
            {error || isStoreDown ? <Badge tone="bad">Offline</Badge> : data && <LiveBadge />}
            {(data?.readOnly || data?.writable?.length === 0) && <Badge tone="warn">Read-only</Badge>}
          </div>
          {data?.user && (
            <div className="row">
              <span>{data.user}</span>
              <LogOut />
            </div>
          )}
        </footer>
      </aside>
      <main ref={main} tabIndex={-1}>
        <ReadOnly value={data === undefined || !mayWrite(data, path, params)}>
          <Toasts>
            <Confirmations>
              <ErrorBoundary key={path} query={query}>
                {error?.status === 403 ? (
                  <Loaded live={{ error, receivedAt: undefined }}>{() => null}</Loaded>
                ) : current ? (
                  <current.Page />
                ) : (
                  <Empty title="Page not found">Choose a page in the menu.</Empty>
                )}
              </ErrorBoundary>
            </Confirmations>
          </Toasts>
        </ReadOnly>
      </main>
    </div>
  );
}

function LiveBadge(): ReactNode {
  return useIsHeld() ? <Badge tone="warn">Held under the pointer</Badge> : <Badge tone="good">Live</Badge>;
}

function focusSearch(event: KeyboardEvent): void {
  const search = document.querySelector<HTMLElement>("input[aria-keyshortcuts]");
  if (event.key !== "/" || search === null || document.activeElement?.matches("input, textarea")) return;
  event.preventDefault();
  search.focus();
}

/** Keeps navigation usable if a page fails to render. */
class ErrorBoundary extends Component<{ query: string; children: ReactNode }> {
  override state: { message: string | null } = { message: null };

  static getDerivedStateFromError(error: unknown): { message: string } {
    return { message: messageOf(error) };
  }

  override componentDidUpdate(previous: { query: string }): void {
    if (previous.query !== this.props.query) this.setState({ message: null });
  }

  override render(): ReactNode {
    const { message } = this.state;
    return message === null ? this.props.children : <Notice tone="bad">Could not display this page: {message}</Notice>;
  }
}
