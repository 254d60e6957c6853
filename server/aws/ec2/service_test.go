package ec2

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

func TestCallerIdentity(t *testing.T) {
	c := newCloud(t)
	r := c.send(c.signed(c.member, "sts", "GetCallerIdentity"))
	require.Equal(t, ec2s.AccountID(c.member.Project), r.first("Account"), r.body)
	require.Regexp(t, `^\d{12}$`, r.first("Account"))
	require.Equal(t, "AccessDenied", c.send(c.signed(c.member, "iam", "GetUser")).first("Code"))
	require.Equal(t, "InvalidAction", c.send(c.signed(c.member, "sts", "AssumeRole")).first("Code"))
	c.refused("InvalidAction", c.member, "RequestSpotInstances")
}

func TestSignatures(t *testing.T) {
	c := newCloud(t)
	wrong, unknown := c.member, c.member
	wrong.Secret, unknown.Access = "other", "other"
	require.Equal(t, http.StatusUnauthorized, c.refused("AuthFailure", wrong, "DescribeRegions").status)
	c.refused("AuthFailure", unknown, "DescribeRegions")
	const otherBody = "Action=DescribeRegions&Version=2016-11-16"
	for name, change := range map[string]func(*http.Request){
		"query":  func(r *http.Request) { r.URL.RawQuery = "RegionName.1=us-east-1" },
		"host":   func(r *http.Request) { r.Host = "other" },
		"path":   func(r *http.Request) { r.URL.Path = legacyPath },
		"header": func(r *http.Request) { r.Header.Set("X-Amz-Other", "1") },
		"body":   func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader(otherBody)) },
	} {
		r := c.signed(c.member, "ec2", "DescribeRegions")
		change(r)
		require.Equal(t, "AuthFailure", c.send(r).first("Code"), name)
	}
	old := c.signed(c.member, "ec2", "DescribeRegions")
	c.Pass(aws.MaxSkew + time.Second)
	require.Equal(t, "RequestExpired", c.send(old).first("Code"))

	c.ok(c.member, "DescribeRegions")
	c.Want(http.StatusNoContent, http.MethodDelete, fmt.Sprintf("/projects/%s/users/%s/roles/%s", c.member.Project,
		c.member.ID, c.Role("member")), c.AdminToken(), "")
	c.refused("AuthFailure", c.member, "DescribeRegions")
}

func TestVersion2(t *testing.T) {
	c := newCloud(t)
	form := url.Values{"Action": {"DescribeRegions"}, "AWSAccessKeyId": {c.member.Access}, "SignatureVersion": {"2"},
		"SignatureMethod": {"HmacSHA256"}, "Timestamp": {c.Now().UTC().Format(time.RFC3339)}}
	for i := range 11 {
		form.Set(fmt.Sprint("RegionName.", i+1), "us-east-1")
	}
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		form.Set("Signature", awssign.V2(c.member.Secret, awssign.Request{Verb: method, Path: legacyPath + "/",
			Host: strings.TrimPrefix(c.Endpoint, "http://"), Params: form}))
		r, err := http.NewRequest(method, c.Endpoint+legacyPath+"/?"+form.Encode(), nil)
		if method == http.MethodPost {
			r, err = http.NewRequest(method, c.Endpoint+legacyPath+"/", strings.NewReader(form.Encode()))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		}
		require.NoError(t, err)
		require.Equal(t, "us-east-1", c.send(r).first("regionName"), method)
	}
}

func TestRateLimits(t *testing.T) {
	var rates httpapi.RateLimiter
	rates.Set(map[string]int{http.MethodGet: 1})
	c := newCloud(t, func(o *httpapi.Options) { o.Rates = &rates })
	c.ok(c.member, "DescribeRegions")
	refusal := c.refused("RequestLimitExceeded", c.member, "DescribeRegions")
	require.Equal(t, http.StatusServiceUnavailable, refusal.status)
	c.ok(c.admin, "DescribeRegions")
}

func TestFailuresOfAnAddressAreThrottled(t *testing.T) {
	c := newCloud(t)
	wrong := c.member
	wrong.Secret = "other"
	for range 200 {
		c.refused("AuthFailure", wrong, "DescribeRegions")
	}
	require.Equal(t, http.StatusServiceUnavailable, c.refused("RequestLimitExceeded", wrong, "DescribeRegions").status)
	c.Pass(time.Second)
	c.ok(c.member, "DescribeRegions")
}

func (c *cloud) key(name string, more ...string) string {
	return c.ok(c.member, "CreateKeyPair", append([]string{"KeyName", name, "KeyType", "ed25519"}, more...)...).
		first("keyPairId")
}

var withTag = []string{"TagSpecification.1.ResourceType", "key-pair", "TagSpecification.1.Tag.1.Key", "team",
	"TagSpecification.1.Tag.1.Value", "a*b"}

func TestTagsAndFilters(t *testing.T) {
	c := newCloud(t)
	first, second := c.key("first", withTag...), c.key("second")
	c.ok(c.member, "CreateTags", "ResourceId.1", second, "Tag.1.Key", "team", "Tag.1.Value", "axb",
		"Tag.2.Key", "empty")
	for filter, want := range map[[2]string][]string{{"tag:team", "a*b"}: {first, second},
		{"tag:team", `a\*b`}: {first}, {"tag:team", "A?B"}: nil, {"tag-key", "empty"}: {second},
		{"key-name", "f?rst"}: {first}, {"key-name", "f.*"}: nil} {
		require.Equal(t, want, c.ok(c.member, "DescribeKeyPairs", "Filter.1.Name", filter[0], "Filter.1.Value.1",
			filter[1], "Filter.1.Value.2", "other").all("keyPairId"), filter)
	}
	c.refused("InvalidParameterValue", c.member, "DescribeKeyPairs", "Filter.1.Name", "colour", "Filter.1.Value.1", "x")
	c.refused("InvalidKeyPair.NotFound", c.admin, "CreateTags", "ResourceId.1", first, "Tag.1.Key", "k")
	c.refused("InvalidParameterValue", c.member, "CreateTags", "ResourceId.1", first, "Tag.1.Key", "aws:k")
	c.refused("InvalidID", c.member, "CreateTags", "ResourceId.1", first, "ResourceId.2", "x-1", "Tag.1.Key", "k")
	many := []string{"ResourceId.1", first}
	for i := range ec2s.MaxTags {
		many = append(many, fmt.Sprintf("Tag.%d.Key", i+1), fmt.Sprint(i))
	}
	c.refused("TagLimitExceeded", c.member, "CreateTags", many...)
	c.refused("InvalidParameterValue", c.member, "CreateKeyPair", "KeyName", "third", "KeyType", "ed25519",
		"TagSpecification.1.ResourceType", "volume")

	c.ok(c.member, "DeleteTags", "ResourceId.1", second, "Tag.1.Key", "team", "Tag.1.Value", "other",
		"Tag.2.Key", "empty")
	require.Equal(t, []string{"a*b", "axb"}, c.ok(c.member, "DescribeTags").all("value"))
	require.NoError(t, c.o.Compute.DeleteKeypair(t.Context(), c.member.Caller, c.member.ID, "first"))
	require.Empty(t, c.ok(c.member, "DescribeKeyPairs", "KeyPairId.1", c.key("first")).all("value"),
		"tags go with a resource that another API deletes")
}

func TestListsAndWildcardsAreBounded(t *testing.T) {
	c := newCloud(t)
	id := c.key("k")
	list := func(n int, name, value string, pairs ...string) []string {
		for i := range n {
			pairs = append(pairs, fmt.Sprint(name, ".", i+1), value)
		}
		return pairs
	}
	long := strings.Repeat("a", 255)
	c.ok(c.member, "DescribeKeyPairs", list(200, "Filter.1.Value", long, "Filter.1.Name", "tag-value")...)
	c.refused("FilterLimitExceeded", c.member, "DescribeKeyPairs",
		list(200, "Filter.1.Value", "*"+long, "Filter.1.Name", "tag-value")...)
	c.ok(c.member, "DescribeKeyPairs", list(1000, "KeyPairId", id)...)
	c.refused("InvalidParameterValue", c.member, "DescribeKeyPairs", list(1001, "KeyPairId", id)...)
}

func TestPages(t *testing.T) {
	c := newCloud(t)
	var want, got []string
	for i := range 10 {
		want = append(want, c.key(fmt.Sprint("key", i)))
	}
	first := c.ok(c.member, "DescribeKeyPairs", "MaxResults", "5")
	c.ok(c.member, "DeleteKeyPair", "KeyPairId", want[4])
	second := c.ok(c.member, "DescribeKeyPairs", "MaxResults", "5", "NextToken", first.first("nextToken"))
	got = append(first.all("keyPairId"), second.all("keyPairId")...)
	require.Equal(t, want, got)
	require.Empty(t, second.all("nextToken"))
	c.refused("InvalidParameterValue", c.member, "DescribeKeyPairs", "MaxResults", "4")
	c.refused("InvalidPaginationToken", c.member, "DescribeKeyPairs", "NextToken", "x")
	c.refused("InvalidParameterCombination", c.member, "DescribeKeyPairs", "MaxResults", "5", "KeyPairId.1", want[0])
	c.refused("InvalidKeyPair.Malformed", c.member, "DescribeKeyPairs", "KeyPairId.1", "first")
}

func TestClientTokensAndDryRuns(t *testing.T) {
	c := newCloud(t)
	ids := make([]string, 8)
	var all sync.WaitGroup
	for i := range ids {
		all.Go(func() { ids[i] = c.key("once", "ClientToken", "t") })
	}
	all.Wait()
	require.Equal(t, []string{ids[0]}, c.ok(c.member, "DescribeKeyPairs").all("keyPairId"))
	require.Subset(t, ids[:1], ids)
	c.refused("IdempotentParameterMismatch", c.member, "CreateKeyPair", "KeyName", "other", "ClientToken", "t")
	c.Pass(ec2s.TokenLife)
	c.key("other", "ClientToken", "t")

	r := c.refused("DryRunOperation", c.member, "CreateKeyPair", "KeyName", "dry", "KeyType", "ed25519",
		"DryRun", "true")
	require.Equal(t, http.StatusPreconditionFailed, r.status)
	c.refused("InvalidKeyPair.Duplicate", c.member, "CreateKeyPair", "KeyName", "once", "DryRun", "true")
	c.refused("UnauthorizedOperation", c.User("reader", c.member.Project), "CreateTags", "DryRun", "true")
}

func TestAudit(t *testing.T) {
	records := make(chan *audit.Record, 8)
	c := newCloud(t, func(o *httpapi.Options) { o.Audit = func(r *audit.Record) { records <- r } })
	c.ok(c.admin, "DescribeKeyPairs")
	c.ok(c.admin, "DeleteKeyPair", "KeyName", "none")
	r := <-records
	require.Equal(t, []any{"ec2", "DeleteKeyPair", audit.Done}, []any{r.Service, r.Action, r.Result})
	c.refused("UnauthorizedOperation", c.User("reader", ""), "DeleteTags")
	r = <-records
	require.Equal(t, []any{"ec2:write", audit.Refused}, []any{r.Rule, r.Result})
}

// TestReadersChangeNothing walks all actions. Nova, too, lets readers manage their own key pairs.
func TestReadersChangeNothing(t *testing.T) {
	c := newCloud(t)
	reader, nobody := c.User("reader", c.member.Project), c.member
	nobody.Secret = "other"
	for name, a := range actions {
		c.Pass(time.Second)
		c.refused("AuthFailure", nobody, name)
		if a.writes && !strings.HasSuffix(name, "KeyPair") || name == "GetConsoleOutput" {
			c.refused("UnauthorizedOperation", reader, name)
		} else {
			r := c.send(c.signed(reader, "ec2", name))
			require.Contains(t, []int{http.StatusOK, http.StatusBadRequest}, r.status, "%s: %s", name, r.body)
		}
	}
}
