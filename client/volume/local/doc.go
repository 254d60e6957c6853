// Package local is the volume store that needs nothing but QEMU and a directory on each host.
//
// # Files
//
// A copy of a volume is a chain of layers. The lowest is a raw or qcow2 file, the others are qcow2
// files. Only the top one is written; a snapshot is a frozen layer with a name. A state file lists the
// layers and has the highest generation seen. Backing file names in the layers are never used. Frozen
// layers without a name are merged in the background.
//
// # Processes
//
// The data path consists of storage daemons, which do not need the agent:
//
//	guest → engine → own copy
//	          ↑    ↘ replica → copy on another host
//	       gateway ← forwarder ← guest on another host
//
// The engine runs on Layout.Engine and acknowledges a write when all copies that are in sync have
// it. Guests connect to the engine or a forwarder on a unix socket. Replicas and gateways listen on
// TCP, each for one client with its own TLS key. They run as a user that belongs to the volume.
//
// A daemon is never reconfigured, but replaced. Its clients wait, reconnect and repeat their open
// requests. They cannot know that a cache was lost meanwhile, so killing a daemon must lose nothing.
// A daemon caches the tables of qcow2 files, and therefore flushes each write to one. Writes to a raw
// file are in the kernel when they are acknowledged, and only a loss of power can undo them. They are
// flushed when the guest asks if it would lose its power too, that is, if its own host has a copy;
// otherwise the engine flushes each of them.
//
// # Loans
//
// If the only copy and the only guest of a volume are on this host and the servers offer it, the store lends the
// files to the guest's QEMU, and no daemon runs. All work that needs an engine takes them back first. The run state
// records each step before it is made, and the next store ends a loan that is not complete. QEMU's lock on the top
// layer keeps an engine out meanwhile, and shows when the guest has ended.
//
// # Rules
//
//   - The engine never drops a copy by itself. Writes wait until the servers have marked the copy
//     stale, and a new engine runs without it.
//   - A copy serves one engine at a time. It records the generation before it opens, and refuses
//     lower ones. Every new engine gets a new key, so late packets of an old one change nothing.
//   - Copies may differ in writes that were never acknowledged. A guest that outlives the engine
//     repeats them. Otherwise all copies but one become stale.
//   - A copy whose host has rebooted while it was open becomes stale, if another one has not.
//   - A stale copy fetches frozen layers in rounds that get shorter, the last one while the engine is
//     stopped. From then on it gets all writes, and only then is it reported as in sync.
package local
