package command

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestSSH(t *testing.T) {
	testtool.Need(t, "sh")
	c := newNetworkCloud(t)
	for h := range instances.Hosts(c.core.Stale()) {
		h = h.Copy()
		h.Driver = "libvirt"
		propose(t, commands.HostRegister, c.core, &instances.HostRegisterRequest{Host: *h, Now: now()})
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\necho \"$@\"; exit 7\n"), 0o700))
	t.Setenv("PATH", dir)
	require.NoError(t, os.WriteFile("disk.img", make([]byte, 1<<20), 0o600))
	do(t, "image create -property os_admin_user=debian linux disk.img")
	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 outside")
	do(t, "network create -cidr fd00:1::/64 -cidr 10.1.0.0/24 -router main web")
	do(t, "instance run -flavor 1 -image linux a")
	r := run(t, "instance", "ssh", "a", "--", "-v", "uptime", "-h")
	require.Equal(t, 7, r.code, r.err)
	require.Regexp(t, `^-o ConnectionAttempts=120 -o ConnectTimeout=10 -o HostKeyAlias=kilonova-\S+ `+
		`-o User=debian 10\.1\.0\.\d+ -v uptime -h\n$`, r.out)
	address := do(t, "floating-ip create -instance a -t {{.address}}")
	require.Contains(t, run(t, "instance", "ssh", "-user", "root", "a").out, "User=root "+address+"\n")
	require.Regexp(t, `ProxyCommand=\S+ instance tunnel `, run(t, "instance", "ssh", "-tunnel", "a").out)
	require.NoError(t, os.Link(filepath.Join(dir, "ssh"), filepath.Join(dir, "scp")))
	require.Contains(t, run(t, "instance", "cp", "-r", "./x:y", "a:/srv").out, "-r -- ./x:y ["+address+"]:/srv\n")
	require.Equal(t, ExitUsage, run(t, "instance", "cp", "a:x", "b:y").code)
	before := run(t, "instance", "ssh", "a").out
	do(t, "instance rebuild -image linux a")
	require.NotEqual(t, before, run(t, "instance", "ssh", "a").out, "the alias of its host key")
	do(t, "instance stop a")
	require.Contains(t, refused(t, "instance ssh a"), "is SHUTOFF")
}

func TestSSHRefusesASimulatedGuest(t *testing.T) {
	c := newNetworkCloud(t)
	t.Setenv("PATH", t.TempDir()) // no ssh can run
	c.becomeMember()
	do(t, "network create -cidr 10.1.0.0/24 web")
	do(t, "instance run -flavor 1 -image disk a")
	require.Contains(t, refused(t, "instance ssh a"), "the fake driver only simulates this instance")
}
