//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

const soakBalancer = `balancer "www" {
	port        = 80
	to          = 8080
	protocol    = "http"
	floating_ip = "outside"
}`

// jobFile returns a job whose guests serve a number, also after a reboot. It has no command, which releases before
// 0.2.0 lack.
func (s *soak) jobFile(page int, balancer string) string {
	return writeJob(s.t, fmt.Sprintf(`count = 2
		flavor    = "small"
		image     = "guest"
		user_data = <<-E
			#!/bin/sh
			mkdir -p /srv; echo %d >/srv/index.html
			printf '#!/bin/sh\nhttpd -p 8080 -h /srv\n' >/etc/rc.local; chmod +x /etc/rc.local
			sync; /etc/rc.local
		E
		network "red" {}
		check "http" {
			port     = 8080
			interval = "3s"
			timeout  = "20s"
		}
		update {
			min_healthy_time = "0s"
			healthy_deadline = "10m"
		}
		%s`, page, balancer))
}

func (s *soak) addBalancer() {
	s.cli("job", "run", s.jobFile(0, soakBalancer))
	address := s.cli("job", "status", "-t", "{{(index .job.balancers 0).floating_address}}", "shop")
	s.visitor = &visitor{url: "http://" + address}
}

func (s *soak) awaitPage(number int) {
	s.t.Helper()
	eventually(s.t, soakPatience, fmt.Sprint("the balancer serves page ", number), func() error {
		if page, err := s.visitor.get(); page != fmt.Sprint(number) {
			return fmt.Errorf("%q, %v", page, err)
		}
		return nil
	})
}

// background starts a command that follows its work to the end. The result waits for its success.
func (s *soak) background(args ...string) (wait func()) {
	done := make(chan error, 1)
	go func() {
		out, err := s.tryCLI(args...)
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, out)
		}
		done <- err
	}()
	return func() {
		s.t.Helper()
		require.NoError(s.t, <-done)
	}
}

// awaitOperation waits until an operation runs, so that a fault hits it.
func (s *soak) awaitOperation() {
	s.t.Helper()
	s.awaitCLI("true", "{{gt (len .) 0}}", "operation", "list", "-running")
}

// moveLeader hands the leadership on until one of some servers has it.
func (s *soak) moveLeader(to []*agent) (leader *agent) {
	s.t.Helper()
	eventually(s.t, soakPatience, "another leader", func() error {
		leader = s.leader()
		if slices.Contains(to, leader) {
			return nil
		}
		_, err := s.tryCLI("operator", "raft", "transfer-leadership")
		return errors.Join(err, errors.New(leader.name+" leads"))
	})
	return leader
}

func (s *soak) deployAndBackUp() {
	s.awaitPage(s.round - 1)
	s.visitor.during(s.t, "the deployment", func() {
		deployed := s.background("job", "run", s.jobFile(s.round, soakBalancer))
		s.awaitOperation()
		s.disks.backedUp = s.disks.advance()
		id := s.line("backup create -detach -t {{.id}} " + residentName)
		s.backups = append(s.backups, id)
		s.moveLeader(s.servers[1:]).restart()
		deployed()
		s.awaitCLI("available", "{{.status}}", "backup", "status", id)
	})
	s.awaitPage(s.round)
}

func (s *soak) drain(host *agent, fault func()) {
	drained := s.background("host", "drain", "-volumes", "-no-restart", host.name)
	s.awaitCLI("false", "{{.schedulable}}", "host", "status", host.name)
	fault()
	drained()
	s.operate(s.servers[0], "host enable "+host.name)
}

// unplug takes a machine off the wire until a function has returned.
func (s *soak) unplug(a *agent, meanwhile func()) {
	s.wire.ip("-n", a.space, "link", "set", "eth0", "down")
	meanwhile()
	s.wire.ip("-n", a.space, "link", "set", "eth0", "up")
}

func (s *soak) cutLeader() { s.unplug(s.moveLeader(s.servers[1:]), s.advance) }

func (s *soak) cutHost(a *agent) {
	s.unplug(a, func() { s.awaitCLI("down", "{{.status}}", "host", "status", a.name) })
}

func (s *soak) powerCycle() {
	a := s.clients[1]
	s.disks.advance()
	s.unplug(a, func() {
		s.cutPower(a)
		a.killBalancers()
		a.virt.powerCycle()
		// The hosts share one kernel, so the agent must remember another boot.
		require.NoError(s.t, os.WriteFile(filepath.Join(a.state, "host-id.boot"), []byte("earlier"), 0o600))
	})
	a.start()
	s.disks.resume()
}

// restoreAndDelete reads a disk of the newest backup, after the deletion of the one whose chunks it shares.
func (s *soak) restoreAndDelete() {
	if len(s.backups) > 1 {
		s.line("backup delete " + s.backups[0])
		s.backups = s.backups[1:]
	}
	kept := s.ids("volume")
	s.line("backup verify " + s.backups[0])
	s.line("backup restore -disk 1 -volume restored " + s.backups[0])
	s.line("volume attach restored " + residentName)
	s.disks.requireBlocks(s.serialOf("restored"), s.disks.backedUp)
	s.line("volume detach restored")

	s.line("volume snapshot create two-copies moment")
	built := s.background(strings.Fields("instance run -flavor small -image guest -network red -root-volume 1 brief")...)
	s.awaitOperation()
	s.clients[1].restart()
	built()
	s.line("instance delete brief")
	s.line("volume snapshot delete moment")
	added := slices.DeleteFunc(s.ids("volume"), func(id string) bool { return slices.Contains(kept, id) })
	require.Len(s.t, added, 2, "the restored volume, and the root volume that outlives its instance")
	for _, id := range added {
		s.awaitCLI("available", "{{.status}}", "volume", "status", id)
		s.line("volume delete " + id)
	}
}
