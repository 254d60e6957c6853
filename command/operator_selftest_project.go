package command

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/selftest"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

const (
	testProjectPrefix = "kilonova-selftest-"
	// A test that runs changes the description of its project at each heartbeat. Another one compares two
	// descriptions, and so needs no common clock.
	testHeartbeat    = 5 * time.Second
	abandonedAfter   = 4 * testHeartbeat
	testCleanupLimit = 5 * time.Minute
)

var testProjectName = lazyregexp.New(`^` + testProjectPrefix + `[a-z2-7]{8}$`)

// testProjects makes and finds the projects of `operator selftest` for one region.
type testProjects struct {
	session  *session
	admin    *connection
	identity *service
	tag      string // has the region, because a federation shares its projects
}

type testProject struct {
	*testProjects
	id, name      string
	stopHeartbeat func()
}

func newTestProjects(s *session, admin *connection, region string) (*testProjects, error) {
	identity, err := admin.identityAPI()
	tag := testProjectPrefix + url.QueryEscape(region)
	return &testProjects{session: s, admin: admin, identity: identity, tag: tag}, err
}

func (t *testProjects) list(ctx context.Context) ([]record, error) {
	found, err := projectResource.list(ctx, t.identity, url.Values{"tags": {t.tag}}, true)
	return slices.DeleteFunc(found, func(p record) bool {
		var tagged struct{ Tags []string }
		_ = p.into(&tagged) // without tags it is not ours
		return !slices.Contains(tagged.Tags, t.tag) || !testProjectName().MatchString(p.text("name"))
	}), err
}

// removeAbandoned removes the projects of tests that were killed.
func (t *testProjects) removeAbandoned(ctx context.Context, report func(selftest.Result)) error {
	silent, err := t.list(ctx)
	if err != nil || len(silent) == 0 {
		return err
	}
	t.session.notef("Found the project of another test. Waiting up to %s to see if that still runs.", abandonedAfter)
	began := time.Now()
	err = wait.Poll(ctx, wait.Every(time.Second), func() (bool, error) {
		present, err := t.list(ctx)
		silent = slices.DeleteFunc(silent, func(old record) bool {
			return !slices.ContainsFunc(present, func(p record) bool {
				return p.text("id") == old.text("id") && p.text("description") == old.text("description")
			})
		})
		return len(silent) == 0 || time.Since(began) > abandonedAfter, err
	})
	if err != nil {
		return err
	}
	results := make(chan selftest.Result)
	for _, p := range silent { // all at once, because each can wait for the same service
		project := &testProject{testProjects: t, id: p.text("id"), name: p.text("name"), stopHeartbeat: func() {}}
		go func() { results <- project.remove(ctx) }()
	}
	for range silent {
		report(<-results)
	}
	return ctx.Err()
}

func heartbeatText() string {
	return "Belongs to `kilonova operator selftest`, which deletes it with all its resources. Last used at " +
		time.Now().UTC().Format(time.RFC3339)
}

// create makes a project. The caller must remove it.
func (t *testProjects) create(ctx context.Context) (*testProject, error) {
	p := &testProject{testProjects: t, name: testProjectPrefix + strings.ToLower(rand.Text()[:8])}
	body := object{"project": object{"name": p.name, "description": heartbeatText(), "tags": []string{t.tag}}}
	var answer record
	err := selftest.API(t.identity.call).Write(ctx, http.MethodPost, projectResource.path, body, &answer)
	if err != nil {
		return nil, fmt.Errorf("create the test's project: %w", err)
	}
	p.id = projectResource.unwrap(answer).text("id")
	beating, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() {
		for wait.Sleep(beating, testHeartbeat) {
			p.beat(beating)
		}
	})
	p.stopHeartbeat = func() {
		cancel()
		running.Wait()
	}
	return p, nil
}

// beat ignores errors: the steps report an API that fails.
func (p *testProject) beat(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, testHeartbeat)
	defer cancel()
	fields := object{"description": heartbeatText()}
	_, _ = projectResource.send(ctx, p.identity, http.MethodPatch, projectResource.at(p.id), fields)
}

// prefix begins the names of the project's resources.
func (p *testProject) prefix() string { return p.name + "-" }

// testQuotas are those that the test lifts, by API. A cloud's defaults may be 0.
var testQuotas = map[string]object{
	"compute": {"instances": -1, "cores": -1, "ram": -1},
	"network": {"network": -1, "subnet": -1, "port": -1, "router": -1, "floatingip": -1, "security_group": -1,
		"security_group_rule": -1},
	"volume": {"volumes": -1, "gigabytes": -1, "per_volume_gigabytes": -1},
}

// logIn makes the user an administrator of the project, lifts its quotas, and returns a connection to it.
func (p *testProject) logIn(ctx context.Context, l *cloud.Login) (*connection, error) {
	role, err := roleResource.find(ctx, p.identity, "admin")
	if err != nil {
		return nil, err
	}
	grant := projectResource.at(p.id, "users", p.identity.user.ID, "roles", role.text("id"))
	if err := p.identity.call(ctx, http.MethodPut, grant, nil, nil); err != nil {
		return nil, err
	}
	err = p.admin.eachQuotaAPI(func(a quotaAPI, in *service) error {
		return selftest.API(in.call).Write(ctx, http.MethodPut, a.path+p.id, object{a.key: testQuotas[a.name]}, nil)
	})
	if err != nil && ctx.Err() == nil {
		p.session.notef("The test keeps default quotas: %v", err)
	}
	l.Auth.Scope = &gophercloud.AuthScope{ProjectID: p.id}
	return p.session.general.connect(ctx, l)
}

// remove deletes the project last, so that the next test finds what is left.
func (p *testProject) remove(ctx context.Context) selftest.Result {
	defer p.stopHeartbeat()
	ctx, cancel := context.WithTimeout(ctx, testCleanupLimit+time.Minute)
	defer cancel()
	began := time.Now()
	err := p.sweep(ctx, "")
	if err == nil {
		err = p.admin.resetQuotas(ctx, p.id)
	}
	if err == nil {
		err = unlessGone(p.identity.call(ctx, http.MethodDelete, projectResource.at(p.id), nil, nil))
	}
	result := selftest.NewResult("", "clean-up", time.Since(began), "deleted the project "+p.name, err)
	if err != nil {
		result.Cause = pick(isDenied(err), "the token has expired, or a policy refuses",
			"a service, a host or a store does not answer")
		result.Cure = "when that is fixed, run the test again; it deletes what is left in the project " + p.name
	}
	return result
}
