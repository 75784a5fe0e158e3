/** Observes a call's response headers. grpc-js tells a balancer only when a call ends, which a stream may never do. */

interface Listener {
  onReceiveMetadata(metadata: unknown): void;
}

export interface Subchannel {
  getRealSubchannel(): {
    createCall(metadata: unknown, host: string, method: string, listener: Listener, ...rest: unknown[]): unknown;
  };
}

/** Returns a view of `subchannel` for one pick. The subchannel is shared, and is not modified. */
export function observeResponse(subchannel: Subchannel, responded: () => void): Subchannel {
  const real = subchannel.getRealSubchannel();
  const observed = withMethod(real, "createCall", (metadata, host, method, listener, ...rest) => {
    const observer = withMethod(listener, "onReceiveMetadata", (headers) => {
      responded();
      listener.onReceiveMetadata(headers);
    });
    return real.createCall(metadata, host, method, observer, ...rest);
  });
  return withMethod(subchannel, "getRealSubchannel", () => observed);
}

/** Replaces one method, and forwards all others, including those that a later grpc-js adds. */
function withMethod<T extends object, Name extends keyof T>(target: T, name: Name, method: T[Name]): T {
  return new Proxy(target, {
    get(_target, key): unknown {
      if (key === name) return method;
      const value: unknown = Reflect.get(target, key);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
