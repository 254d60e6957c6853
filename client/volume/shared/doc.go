// Package shared is the part that the volume stores for shared storage have in common. A Backend
// supplies the storage.
//
// # Processes
//
// Each host that uses a volume runs one storage daemon, which does not need the agent:
//
//	guest → unix socket → daemon → storage ← daemon ← unix socket ← guest on another host
//
// So guests have no credentials for the storage, and each writer can be fenced by itself. A daemon
// has no cache and makes each write durable before it acknowledges it. Killing it is always safe: its
// guests wait, reconnect to the next daemon and repeat their open requests.
//
// # Records
//
// The storage keeps two kinds of record with each volume:
//
//   - A generation lists the hosts that may have guests. Only the highest one counts.
//   - A claim names one daemon, its host, and the generation in which it has started.
//
// A claim is void if its generation is lower than the highest, and that does not list its host.
// Fencing evicts the daemons of void claims. The daemons of hosts that stay are never touched.
//
// Records are added and removed but not changed, so the storage needs no compare-and-set. A host adds
// its claim, reads the generation, and only then lets guests reach its daemon. A host that fences adds
// the generation, and then reads the claims. If both act at once, at least one sees the other's record.
package shared
