package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

func TestInstanceGuestAgent(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 web")
	do(t, "instance run -flavor 1 -image disk one")
	agent := &instances.GuestAgent{Answers: true, Version: "7.2.22"}
	c.core.Measure = func(*instances.Instance) (*instances.Diagnostics, error) {
		return &instances.Diagnostics{GuestAgent: agent}, nil
	}
	require.Regexp(t, `yes +7\.2\.22`, do(t, "instance guest-agent one"))
	agent = &instances.GuestAgent{}
	require.Contains(t, do(t, "instance guest-agent -json one"), `"answers": false`)
	agent = nil
	require.Contains(t, refused(t, "instance guest-agent one"), "cannot ask guest agents")
	require.Equal(t, 2, run(t, "instance", "guest-agent").code)
}
