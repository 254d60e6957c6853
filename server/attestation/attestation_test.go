package attestation

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestOnlyAVerdictSetsTheTrait(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	verdict, failure := instances.Trusted, error(nil)
	k := &Keeper{TTL: time.Hour, Timeout: time.Minute, Logger: hclog.NewNullLogger(),
		Verify: func(context.Context, *instances.Host) (instances.Verdict, string, error) {
			return verdict, "why", failure
		}}
	is := func(want instances.Verdict, traits ...string) *instances.Attestation {
		t.Helper()
		h := instances.GetHost(core.Stale(), "h")
		require.Equal(t, want, h.Verdict())
		require.ElementsMatch(t, traits, h.Traits)
		return h.Attestation
	}
	register := func(session string) {
		require.NoError(t, fsmtest.Propose(core, commands.HostRegister, &instances.HostRegisterRequest{
			Host: instances.Host{ID: "h", Name: "h", Session: session, Traits: []string{instances.TraitTrusted},
				Attestation: &instances.Attestation{Verdict: instances.Trusted}}}))
	}
	setTraits := func(traits ...string) {
		require.NoError(t, fsmtest.Propose(core, providers.SetTraits,
			&providers.SetTraitsRequest{ID: "h", Traits: traits}))
	}
	register("first")
	is(instances.Unknown)

	require.NoError(t, k.round(t.Context(), core))
	register("first")
	setTraits()
	first := is(instances.Trusted, instances.TraitTrusted)
	setTraits(instances.TraitTrusted)

	failure = errors.New("no answer")
	require.NoError(t, k.round(t.Context(), core))
	kept := is(instances.Trusted, instances.TraitTrusted)
	require.Equal(t, first.Expires, kept.Expires)
	require.Equal(t, "no answer", kept.Error)
	dutytest.Fails(t, "verify host h: no answer", func(ctx context.Context) { k.Run(ctx, core) })
	for _, at := range []structs.Time{first.Expires - 1, first.Expires} {
		is(instances.Trusted, instances.TraitTrusted)
		require.NoError(t, fsmtest.Propose(core, commands.AttestationExpire,
			&instances.AttestationExpireRequest{Now: at}))
	}
	is(instances.Unknown)

	failure = nil
	require.NoError(t, k.round(t.Context(), core))
	is(instances.Trusted, instances.TraitTrusted)
	require.NoError(t, failedAttempt(core.Stale()))
	register("second")
	is(instances.Unknown)

	verdict, k.Interval = instances.Untrusted, time.Hour
	require.NoError(t, k.round(t.Context(), core))
	verdict = instances.Trusted
	require.NoError(t, k.round(t.Context(), core)) // the host is not due
	setTraits("HW_CPU_X86_AVX")
	require.Equal(t, "why", is(instances.Untrusted, "HW_CPU_X86_AVX").Reason)
}

func TestCommand(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "sh")
	verify := Command([]string{"sh", "-c",
		`printf '%s\nmore' "$KILONOVA_ATTEST_HOST"; exit $KILONOVA_ATTEST_HOST_ID`})
	for code, want := range map[structs.HostID]instances.Verdict{"0": instances.Trusted, "1": instances.Untrusted} {
		verdict, reason, err := verify(t.Context(), &instances.Host{ID: code, Name: "$(one)"})
		require.NoError(t, err)
		require.Equal(t, want, verdict)
		require.Equal(t, "$(one)", reason)
	}
	_, _, err := verify(t.Context(), &instances.Host{ID: "2"})
	require.ErrorContains(t, err, "exit status 2")
	_, _, err = Command([]string{t.TempDir() + "/missing"})(t.Context(), &instances.Host{})
	require.Error(t, err)
}

func TestURL(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		body string
		want instances.Verdict // "" is an error
	}{
		"good":    {`{"trusted": true}`, instances.Trusted},
		"bad":     {`{"trusted": false, "reason": "PCR 7"}`, instances.Untrusted},
		"quoting": {`{"results": {"operational_state": 3, "attestation_count": 2}}`, instances.Trusted},
		"new":     {`{"results": {"operational_state": 3, "attestation_count": 0}}`, instances.Unknown},
		"silent":  {`{"results": {"operational_state": 4, "attestation_count": 2}}`, instances.Unknown},
		"invalid": {`{"results": {"operational_state": 9, "last_event_id": null}}`, instances.Untrusted},
		"good?":   {"", instances.Unknown},
		"empty":   {`{}`, ""},
		"text":    {`{"trusted": "yes"}`, ""},
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := cases[strings.TrimPrefix(r.URL.Path, "/agents/")].body
		if body == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, body)
	}))
	defer server.Close()
	address := server.URL + "/agents/{host}?token=secret"
	verify := URL(address, server.Client().Transport.(*http.Transport).TLSClientConfig)
	for name, c := range cases {
		verdict, _, err := verify(t.Context(), &instances.Host{Name: name})
		require.Equal(t, c.want, verdict, name)
		require.Equal(t, c.want == "", err != nil, name)
	}
	_, _, err := URL(address, nil)(t.Context(), &instances.Host{Name: "good"})
	require.ErrorContains(t, err, "certificate")
	require.NotContains(t, err.Error(), "secret")
}
