// Changes that look alike for all resources.
import { type Change, operands, type Words } from "./change";
import { type ApiRequest, send } from "./http";

export const post = (path: string, body: unknown): ApiRequest => ({ method: "POST", path, body });
export const put = (path: string, body?: unknown): ApiRequest => ({ method: "PUT", path, body });

/** Deletes an item of a collection. kilonova and openstack are the words before "delete". */
export function deletion(collection: string, id: string, kilonova: string, openstack = kilonova): Change {
  const command = (noun: string): Words[] | undefined =>
    noun ? [[noun.split(" "), "delete", operands(id)]] : undefined;
  return {
    requests: [{ method: "DELETE", path: `${collection}/${encodeURIComponent(id)}` }],
    kilonova: command(kilonova),
    openstack: command(openstack),
  };
}

/** Runs the steps that complete a new resource, and deletes the resource if they fail. */
export async function orDelete(path: string, steps: () => Promise<unknown>) {
  try {
    await steps();
  } catch (error) {
    await send({ method: "DELETE", path }).catch(() => {}); // the first error says more
    throw error;
  }
}
