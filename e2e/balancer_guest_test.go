//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// visitor asks an address from outside the cloud, each time on a new connection.
type visitor struct {
	url string
}

func (v *visitor) get() (string, error) {
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(v.url)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	page, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d", response.StatusCode)
	}
	return strings.TrimSpace(string(page)), err
}

// during asks all through a change, and requires that no request fails.
func (v *visitor) during(t *testing.T, what string, change func()) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	var pages []string
	var failures []error
	asking.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
			page, err := v.get()
			pages = append(pages, page)
			if err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", time.Now().Format(time.StampMilli), err))
			}
		}
	})
	func() {
		defer asking.Wait()
		defer stop()
		change()
	}()
	t.Logf("%s: %d requests, answered with %q", what, len(pages), slices.Compact(slices.Sorted(slices.Values(pages))))
	require.Empty(t, failures, what)
}

// hostNamed returns the agent of a host.
func (f *site) hostNamed(name string) *agent {
	return f.clients[slices.IndexFunc(f.clients, func(a *agent) bool { return a.name == name })]
}

// cutPower ends all processes of a host, and takes it off the wire.
func (f *site) cutPower(a *agent) {
	f.wire.ip("-n", a.space, "link", "set", "eth0", "down")
	a.kill()
	a.killPlugins()
	a.virt.script("stop", "--guests", a.virt.dir)
	a.killDaemons()
}

func TestJobOfRealGuestsBehindABalancer(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 3)
	s := f.stock(f.servers[0])
	s.quick = true
	f.prepareGuests(s)
	run := func(generation, page string) {
		f.cli("job", "run", writeJob(t, fmt.Sprintf(`count = 2
			flavor    = "small"
			image     = "guest"
			user_data = "#!/bin/sh\n# %s\n"
			command   = "mkdir -p /srv; echo %s >/srv/index.html; exec httpd -f -p 8080 -h /srv"
			network "red" {}
			check "http" {
				port     = 8080
				interval = "2s"
				timeout  = "20s"
			}
			spread "host" {}
			update {
				min_healthy_time = "0s"
				healthy_deadline = "10m"
			}
			balancer "www" {
				port        = 80
				to          = 8080
				protocol    = "http"
				floating_ip = "outside"
			}`, generation, page)))
	}
	run("1", "first")
	var status struct{ Job api.Job }
	require.NoError(t, json.Unmarshal([]byte(f.cli("job", "status", "-json", "shop")), &status))
	b := status.Job.Balancers[0]
	require.Contains(t, f.cli("job", "status", "shop"), b.FloatingAddress)
	v := &visitor{url: "http://" + b.FloatingAddress}
	serves := func(want string, limit time.Duration) {
		eventually(t, limit, "the page is "+want, func() error {
			if page, err := v.get(); page != want {
				return fmt.Errorf("%q, %v", page, err)
			}
			return nil
		})
	}
	serves("first", time.Minute)
	balancerHost := func() string { return f.cli("load-balancer", "status", "-t", "{{.host}}", b.ID) }

	v.during(t, "a change in place", func() { run("1", "second") })
	serves("second", time.Second)
	v.during(t, "a revert", func() { f.cli("job", "revert", "shop", "1") })
	serves("first", time.Second)
	v.during(t, "a rolling update", func() { run("2", "third") })
	v.during(t, "a restart of every agent", func() {
		for _, a := range slices.Concat(f.clients, f.servers) {
			a.stop()
			a.start()
			f.waitHosts(len(f.clients))
		}
		for _, a := range f.clients {
			a.restart()
		}
		f.awaitSlots("all are available", allSlots(2, "available"))
	})
	slots := f.awaitSlots("all are available", allSlots(2, "available"))
	drained := slots[slices.IndexFunc(slots, func(s api.Slot) bool { return s.Host != balancerHost() })].Host
	v.during(t, "a drain of a member", func() { f.cli("host", "drain", drained) })
	f.cli("host", "enable", drained)

	// The lost host must not have both members.
	slots = f.awaitSlots("all are available", allSlots(2, "available"))
	for slots[0].Host == balancerHost() && slots[1].Host == slots[0].Host {
		s.run("loadbalancer", "failover", "--wait", b.ID)
	}
	lost := f.hostNamed(balancerHost())
	f.wire.ip("-n", lost.space, "link", "set", "eth0", "down")
	began := time.Now()
	eventually(t, 2*time.Minute, "another host serves the address", func() error {
		client := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		response, err := client.Get(v.url)
		if err == nil {
			_ = response.Body.Close()
		}
		return err
	})
	t.Logf("served again %s after the loss of its host, with a lease of 20s", time.Since(began).Round(time.Second))
	require.NotEqual(t, lost.name, balancerHost())
	f.wire.ip("-n", lost.space, "link", "set", "eth0", "up")
	f.waitHosts(len(f.clients))
	f.operate(f.servers[0], "job stop -purge shop")
	for _, a := range f.clients {
		eventually(t, time.Minute, "no HAProxy is left", func() error {
			if left, _ := filepath.Glob(filepath.Join(a.state, "network", "netns.haproxy", "*")); len(left) > 0 {
				return fmt.Errorf("%s has %v", a.name, left)
			}
			return nil
		})
	}
}

// A guest with two copies of its root volume comes back without a person.
func TestFencesRealGuestComesBack(t *testing.T) {
	t.Parallel()
	off := filepath.Join(t.TempDir(), "off-")
	r := newVolumeSite(t, func(f *site) {
		text := "server {\n scheduler {\n restart_after_fence = true\n }\n"
		for _, a := range f.clients {
			text += fmt.Sprintf("fence %q {\n type = \"command\"\n automatic = true\n"+
				" command = [\"/bin/sh\", \"-c\", \"test -e %s$KILONOVA_FENCE_HOST\"]\n}\n", a.name, off)
		}
		f.servers[0].configure(text + "}\n")
	})
	r.create("root", "--size 1 --type double --image guest")
	r.boot("--volume root")
	r.shell.run("echo precious >/data; sync")
	eventually(t, time.Minute, "the instance would come back", func() error {
		if out := r.cli("instance", "status", residentName); !strings.Contains(out, "by itself") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	host := func() string {
		return strings.TrimSpace(r.os("server show -f value -c OS-EXT-SRV-ATTR:host " + residentName))
	}
	lost := r.hostNamed(host())
	r.cutPower(lost)
	require.NoError(t, os.WriteFile(off+lost.name, nil, 0o600))
	eventually(t, 8*time.Minute, "the guest answers with its data", func() error {
		if out, err := r.shell.try("cat /data"); out != "precious" {
			return fmt.Errorf("%q, %v", out, err)
		}
		return nil
	})
	require.NotEqual(t, lost.name, host())
}

// killBalancers ends the processes that have a directory of the agent's balancers open.
func (a *agent) killBalancers() {
	links, _ := filepath.Glob("/proc/[0-9]*/fd/3")
	for _, link := range links {
		target, _ := os.Readlink(link)
		if strings.HasPrefix(target, filepath.Join(cmp.Or(a.state, a.dir), "network", "netns.haproxy")+"/") {
			pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
