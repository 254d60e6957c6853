package agent

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/cli"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/ui"
)

func TestDashboardOffersServicesOfBothRegions(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	paths := map[string]string{identity.Image.Type: identity.Image.Path, identity.Network.Type: identity.Network.Path,
		identity.BlockStorage.Type: "https://cinder.example/v3"}
	require.NoError(t, fsmtest.Propose(core, regions.Join, &regions.JoinRequest{
		Regions: []regions.Region{{Name: "west", Paths: paths}}}))
	require.Equal(t, []ui.Region{{Name: "west", Services: ui.Services{Identity: true, Image: true}}},
		otherRegions(core.Stale(), ui.Services{Identity: true, Image: true, Volume: true}))
}

func TestBannerHasALinkToTheDashboard(t *testing.T) {
	t.Parallel()
	dir := configtest.FixtureDir(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "from-disk.js"), nil, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "index.html"), nil, 0o600))
	set, flags := config.NewFlagSet()
	require.NoError(t, set.Parse([]string{"-dev", "-driver", "fake", "-hosts", "0", "-data-dir",
		filepath.Join(dir, "data"), "-ui-dir", dir, "-log-level", "error",
		"-http-addr", "127.0.0.1:0", "-rpc-addr", "127.0.0.1:0", "-serf-addr", "127.0.0.1:0"}))
	conf, err := config.Load(*flags)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ui, code := cli.NewMockUi(), make(chan int)
	go func() { code <- Run(ctx, conf, nil, ui) }()
	defer func() { cancel(); require.Zero(t, <-code) }()

	pattern := regexp.MustCompile(`(http://\S+/ui/)#code=(\S+)`)
	require.Eventually(t, func() bool { return pattern.MatchString(ui.OutputWriter.String()) }, time.Minute,
		10*time.Millisecond)
	link := pattern.FindStringSubmatch(ui.OutputWriter.String())
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, status := range []int{http.StatusOK, http.StatusUnauthorized} {
		response, err := client.Post(link[1]+"session", "", strings.NewReader(`{"code":"`+link[2]+`"}`))
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, status, response.StatusCode)
	}
	response, err := client.Get(link[1] + "from-disk.js")
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Contains(t, response.Header.Get("Content-Type"), "text/javascript")
}

func TestNoLinkToADashboardThatIsNotBuilt(t *testing.T) {
	t.Parallel()
	a := &agent{config: &config.Config{}, http: &httpServer{}}
	a.config.Server.UI = config.UI{Enabled: true, Dir: t.TempDir()}
	require.Empty(t, a.dashboardBanner())
	index := httptest.NewRecorder()
	withIndex(&a.config.Server, nil).ServeHTTP(index, httptest.NewRequest(http.MethodGet, "/", nil))
	require.Contains(t, index.Body.String(), "/v1")
	require.NotContains(t, index.Body.String(), "/ui")
}
