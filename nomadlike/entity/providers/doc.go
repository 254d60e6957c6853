// Package providers has the entities of the Placement API: resource providers, custom traits and
// resource classes, and consumers.
//
// A host is a provider, and a claim is a set of allocations. Neither is copied into this package: a
// View is derived from the host's record, and allocations of other consumers count in the usage that
// the scheduler and the plan applier read. So there is one ledger.
//
// The commands check that custom names exist. Proposers check standard names, because the lists of
// those grow with the program's version.
package providers
