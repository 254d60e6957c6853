package scheduler

import "github.com/kilonova-cloud/kilonova/nomadlike/work/operation"

// restoreHosts refuses hosts that cannot write a backup to the disks of a guest.
type restoreHosts struct{}

func (restoreHosts) name() string                     { return "RestoreHosts" }
func (restoreHosts) applies(q *query) bool            { return q.Restores }
func (restoreHosts) pass(_ *query, h *candidate) bool { return operation.OpensDisks(h.host) }
func (restoreHosts) why(*query, *candidate) string {
	return "its agent or its driver cannot restore backups"
}
