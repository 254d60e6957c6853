package job

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// runnerDeadline is how long after its build the guest of a run may take to show that it has a runner.
const runnerDeadline = 10 * time.Minute

// resolveProgram gives the files of a group the newest versions of their secrets, and a service its runner's check.
func (s *Service) resolveProgram(ctx context.Context, caller policy.Caller, rd state.Reader, in scope, g *jobs.Group,
	batch bool) error {
	if g.Program == nil {
		return nil
	}
	for i, f := range g.Program.Files {
		if CheckSecretName(f.Secret) != nil { // it has none, or parse has said so
			continue
		}
		secret, err := jobs.FindSecret(rd, caller.ProjectID, f.Secret)
		if err != nil {
			in.block("file", i, f.Path).add("secret", "%v (want one of `kilonova secret list`)", err)
			continue
		}
		g.Program.Files[i].SecretVersion = secret.Version
	}
	if !batch {
		g.Checks = slices.Insert(g.Checks, 0, runnerCheck(g))
	}
	if g.Template.ImageID == "" {
		return nil
	}
	image, err := s.Compute.Images.Show(ctx, caller, string(g.Template.ImageID))
	if err == nil && strings.EqualFold(image.Properties["os_type"], "windows") {
		in.add("image", "commands and files need Linux, and the image has os_type=windows")
	}
	return err
}

// runnerCheck returns the check that passes while a guest runs the group's program. As a check, it reaches the
// host, takes part in deployments and repairs, and begins anew with each boot.
func runnerCheck(g *jobs.Group) networks.Check {
	return networks.Check{Name: "runner", Program: jobs.Digest(g.Program, g.Template.PublicKey),
		Interval: time.Second, Timeout: time.Second, Failures: 1}
}

// silence returns the reason of a slot whose checks have no verdict for too long.
func silence(g *jobs.Group) string {
	if g.Program != nil {
		return jobs.RunnerIsSilent
	}
	return "its host reports nothing of its checks"
}
