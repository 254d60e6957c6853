package bmc

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/redfish/testbmc"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
)

// redfishSim is a Redfish service whose systems need a moment to power off.
type redfishSim struct {
	mu     sync.Mutex
	power  map[string]string // by the path of the system
	resets []string
}

func (s *redfishSim) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	const systems, action = "/redfish/v1/Systems", "/Actions/ComputerSystem.Reset"
	user, password, _ := r.BasicAuth()
	switch system, reset := strings.CutSuffix(r.URL.Path, action); {
	case system == "/redfish/v1/":
		fmt.Fprintf(w, `{"Systems": {"@odata.id": %q}}`, systems)
	case user != "fencer" || password != "secret":
		http.Error(w, "{}", http.StatusUnauthorized)
	case system == systems:
		var members []map[string]string
		for id := range s.power {
			members = append(members, map[string]string{"@odata.id": id})
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"Members": members, "Members@odata.count": len(members)})
	case reset:
		var body struct{ ResetType string }
		err := json.NewDecoder(r.Body).Decode(&body)
		next := map[string]string{"On ForceOff": "PoweringOff", "On GracefulShutdown": "Off", "Off On": "On",
			"On GracefulRestart": "On"}[s.power[system]+" "+body.ResetType]
		if err != nil || next == "" {
			http.Error(w, "{}", http.StatusConflict)
			return
		}
		s.power[system], s.resets = next, append(s.resets, body.ResetType)
		w.WriteHeader(http.StatusNoContent)
	default:
		fmt.Fprintf(w, `{"@odata.id": %q, "PowerState": %q, "Actions": {"#ComputerSystem.Reset": {"target": %q}}}`,
			system, s.power[system], system+action)
		if s.power[system] == "PoweringOff" {
			s.power[system] = "Off"
		}
	}
}

// swap replaces the systems, and returns the previous ones.
func (s *redfishSim) swap(power map[string]string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.power, power = power, s.power
	return power
}

func TestRedfish(t *testing.T) {
	t.Parallel()
	const one, two = "/redfish/v1/Systems/1", "/redfish/v1/Systems/2"
	sim := &redfishSim{power: map[string]string{one: "On"}}
	srv := httptest.NewTLSServer(sim)
	defer srv.Close()
	a := Redfish{URL: srv.URL, Username: "fencer", Password: "mistaken"}
	require.ErrorContains(t, a.PowerOff(t.Context()), "certificate")
	a.TLS = srv.Client().Transport.(*http.Transport).TLSClientConfig
	err := a.PowerOff(t.Context())
	require.ErrorContains(t, err, "401")
	require.NotContains(t, err.Error(), a.Password)

	a.Password = "secret"
	require.NoError(t, a.PowerOff(t.Context()))
	require.NoError(t, a.PowerOff(t.Context()), "the host is off already")
	require.Equal(t, "Off", sim.swap(map[string]string{one: "On", two: "On"})[one])
	require.ErrorContains(t, a.PowerOff(t.Context()), "has 2 systems")
	a.URL += two
	require.NoError(t, a.PowerOff(t.Context()))
	require.Equal(t, map[string]string{one: "On", two: "Off"}, sim.swap(nil))
}

// operatorActions has each action for a host that is on and for one that is off. It begins with the power on.
var operatorActions = []fence.Action{fence.Startup, fence.Reboot, fence.Shutdown, fence.Shutdown, fence.Startup,
	fence.Shutdown, fence.Reboot}

func TestRedfishPower(t *testing.T) {
	t.Parallel()
	sim := &redfishSim{power: map[string]string{"/redfish/v1/Systems/1": "On"}}
	srv := httptest.NewTLSServer(sim)
	a := Redfish{URL: srv.URL, Username: "fencer", Password: "secret",
		TLS: srv.Client().Transport.(*http.Transport).TLSClientConfig}
	for _, action := range operatorActions {
		require.NoError(t, a.Power(t.Context(), action), action)
	}
	srv.Close()
	require.Equal(t, []string{"GracefulRestart", "GracefulShutdown", "On", "GracefulShutdown", "On"}, sim.resets)
}

// machine obeys its buttons at once.
type machine struct{ on atomic.Bool }

func (m *machine) Start(string) error {
	m.on.Store(true)
	return nil
}

func (m *machine) PressButton() error {
	m.Cut()
	return nil
}

func (m *machine) Cut() { m.on.Store(false) }

func (m *machine) Running() bool { return m.on.Load() }

func TestRedfishOfEachMaker(t *testing.T) {
	t.Parallel()
	profiles := maps.Clone(testbmc.Profiles)
	maps.Copy(profiles, testbmc.ETagProfiles)
	for name, profile := range profiles {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := &machine{}
			m.on.Store(true)
			a := Redfish{URL: testbmc.Start(t, profile, m, "52:54:00:00:00:01").URL, Username: testbmc.Username,
				Password: testbmc.Password, TLS: testbmc.Client.Transport.(*http.Transport).TLSClientConfig}
			require.NoError(t, a.PowerOff(t.Context()))
			require.False(t, m.Running())
		})
	}
}

func TestAcknowledgementIsNoProof(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := powerOff(ctx, func() (bool, error) { return false, nil }, func() error { cancel(); return nil })
	require.ErrorContains(t, err, "still on")
}
