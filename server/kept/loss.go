package kept

import (
	"context"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// lossID has the instance and the log index, so that an acknowledgement never covers a later loss.
func lossID(l *instances.DiskLoss) string { return fmt.Sprintf("%s.%d", l.InstanceID, l.Index) }

// Losses returns the losses of a project, or with "" of all projects, oldest first in each project.
func Losses(rd state.Reader, project structs.ProjectID) []api.DiskLoss {
	losses := instances.DiskLosses(rd)
	if project != "" {
		losses = instances.ProjectDiskLosses(rd, project)
	}
	all := []api.DiskLoss{}
	for l := range losses {
		all = append(all, api.DiskLoss{ID: lossID(l), ProjectID: string(l.ProjectID), InstanceID: string(l.InstanceID),
			Name: l.Name, Job: l.Job, Cause: string(l.Cause), LostAt: stamp(l.At)})
	}
	return all
}

// Acknowledge removes a loss, and the earlier losses of its instance.
func (s *Service) Acknowledge(ctx context.Context, caller policy.Caller, id string) error {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	instance, _, _ := strings.Cut(id, ".")
	for l := range instances.DiskLossesOf(rd, structs.InstanceID(instance)) {
		owner := policy.Target{ProjectID: l.ProjectID}
		if lossID(l) != id || !caller.Can(policy.SeeProject, owner) {
			continue
		}
		if err := caller.Authorize(RuleAcknowledge, owner); err != nil {
			return err
		}
		_, err = commands.LossAcknowledge.Propose(ctx, s.core,
			&commands.LossAcknowledgeRequest{InstanceID: l.InstanceID, Index: l.Index})
		return err
	}
	return structs.Errorf(structs.KindNotFound, "there is no loss of disks %.80q", id)
}
