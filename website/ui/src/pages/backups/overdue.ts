// The policies with their overdue instances.
import { list, query } from "../../api/http";
import type { BackupPolicy } from "../../api/types";
import { useLoad } from "../../live/load";

/** An instance also becomes overdue by waiting, which has no event. */
const refresh = 60_000;

export const readPolicies = (everywhere: boolean) =>
  list<BackupPolicy>(`/v1/backup-policies${query({ all_projects: everywhere })}`, "policies");

/** The server looks at every instance of each policy for this, so the reads have a pace. */
export const usePolicies = (read: () => Promise<BackupPolicy[]>, keys: unknown[] = []) =>
  useLoad(read, ["backup_policies", "backups", "instances"], keys, 5000, (all) => (all.length > 0 ? refresh : 0));
