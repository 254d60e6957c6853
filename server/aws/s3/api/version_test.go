package api

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

func (c *cloud) setVersioning(status string) {
	c.ok(c.owner, "PUT /box?versioning", nested(status, "V", "Status"))
}

// version returns the one in the answer to a request of the owner.
func (c *cloud) version(line, body string, headers ...string) string {
	c.t.Helper()
	return c.ok(c.owner, line, body, headers...).Get(versionHeader)
}

// versionPages calls visit with each page of the list of versions, before it asks for the next.
func (c *cloud) versionPages(query string, visit func(reply)) {
	for from := ""; ; {
		r := c.ok(c.owner, "GET /box?versions&"+query+from, "")
		visit(r)
		if r.first("IsTruncated") == "false" {
			return
		}
		from = "&key-marker=" + url.QueryEscape(r.first("NextKeyMarker")) + "&version-id-marker=" +
			r.first("NextVersionIdMarker")
	}
}

func TestVersionsFollowAModel(t *testing.T) {
	testtool.Slow(t)
	c, random := newCloud(t), rand.New(rand.NewPCG(1, 2))
	type version struct{ id, data string } // a delete marker has no data
	keys, model := []string{"a", "a/1", "a/2", "b"}, map[string][]version{}
	for _, key := range keys {
		require.Empty(t, c.version("PUT /box/"+key, "first"))
		model[key] = []version{{"null", "first"}}
	}
	for step := range 150 {
		key, status := keys[random.IntN(len(keys))], []string{"Enabled", "Enabled", "Suspended"}[step/15%3]
		c.setVersioning(status)
		remove := func(id string) {
			model[key] = slices.DeleteFunc(model[key], func(v version) bool { return v.id == id })
		}
		add := func(method, data string) {
			id := c.version(method+" /box/"+key, data)
			require.Equal(t, status == "Suspended", id == "null")
			if id == "null" {
				remove(id)
			}
			model[key] = slices.Insert(model[key], 0, version{id, data})
		}
		switch n := random.IntN(5); {
		case n < 2 && len(model[key]) > 0:
			v := model[key][random.IntN(len(model[key]))]
			r := c.ok(c.owner, "DELETE /box/"+key+"?versionId="+v.id, "")
			require.Equal(t, v.data == "", r.Get(markerHeader) == "true")
			c.refused("NoSuchVersion", c.owner, "GET /box/"+key+"?versionId="+v.id, "")
			remove(v.id)
		case n == 2:
			add("DELETE", "")
		default:
			add("PUT", fmt.Sprint(step))
		}
		for i, v := range model[key] {
			if v.data != "" {
				require.Equal(t, v.data, c.ok(c.owner, "GET /box/"+key+"?versionId="+v.id, "").body)
			}
			if i == 0 {
				require.Equal(t, v.id, c.do(c.owner, "HEAD /box/"+key, "").Get(versionHeader))
			}
		}
		var want, got, current []string
		for _, key := range keys {
			for i, v := range model[key] {
				want = append(want, fmt.Sprint(key, v.id, i == 0))
				if i == 0 && v.data != "" {
					current = append(current, key)
				}
			}
		}
		c.versionPages(fmt.Sprint("max-keys=", 1+step%7), func(r reply) {
			for i, key := range r.all("Key") {
				got = append(got, key+r.all("VersionId")[i]+r.all("IsLatest")[i])
			}
		})
		require.Equal(t, want, got)
		require.Equal(t, current, c.ok(c.owner, "GET /box", "").all("Key"))
	}
}

// Clients empty a bucket page by page, so the version at which a page begins is gone.
func TestVersionsAreDeletedPageByPage(t *testing.T) {
	c := newCloud(t)
	for _, status := range []string{"Enabled", "Suspended", "Enabled"} {
		c.setVersioning(status)
		for _, line := range []string{"PUT /box/a/1", "PUT /box/b", "DELETE /box/a/1", "DELETE /box/b"} {
			c.ok(c.owner, line, "x")
		}
	}
	var entries []string
	c.versionPages("max-keys=1&delimiter=/", func(r reply) {
		entries = slices.Concat(entries, r.all("Prefix")[1:], r.all("Key"))
	})
	require.Equal(t, []string{"a/", "b", "b", "b", "b", "b"}, entries)
	c.versionPages("max-keys=1", func(r reply) {
		c.refused("BucketNotEmpty", c.owner, "DELETE /box", "")
		named := nested(r.first("Key"), "Key") + nested(r.first("VersionId"), "VersionId")
		deleted := c.ok(c.owner, "POST /box?delete", nested(named, "D", "Object"))
		require.Equal(t, r.first("Size") == "", deleted.first("DeleteMarkerVersionId") == r.first("VersionId"))
	})
	c.ok(c.owner, "DELETE /box", "")
	c.awaitFiles(0)
	require.Zero(t, objects.Usage(c.Core.Stale(), objects.Everyone))
}

func TestEachActionUsesOrRefusesAVersion(t *testing.T) {
	c := newCloud(t)
	c.setVersioning("Enabled")
	c.eachAction(func(a *action, sample sampler) {
		old := c.version("PUT /box/k", "old")
		marker := c.version("DELETE /box/k", "")
		if !a.hasVersions {
			c.fails(http.StatusBadRequest, sample(withQuery("versionId="+old)))
			return
		}
		r := c.send(sample(withQuery("versionId=" + old)))
		require.Less(t, r.status, 300, a.name)
		require.Equal(t, old, r.Get(versionHeader), a.name)
		if a.name == "DeleteObject" {
			return
		}
		for query, status := range map[string]int{"": 404, "versionId=" + marker: 405} {
			r = c.send(sample(withQuery(query)))
			require.Equal(t, status, r.status, a.name)
			require.Equal(t, "true "+marker, r.Get(markerHeader)+" "+r.Get(versionHeader), a.name)
		}
	})
}

func TestWritesAddVersions(t *testing.T) {
	c := newCloud(t)
	c.setVersioning("Enabled")
	posted := c.send(c.form("posted", "key", "k"))
	first := posted.Get(versionHeader)
	marker := c.ok(c.owner, "POST /box?delete", nested("k", "D", "Object", "Key")).first("DeleteMarkerVersionId")
	c.refused("NoSuchKey", c.owner, "PUT /box/l", "", copySource, "box/k")
	c.refused("InvalidRequest", c.owner, "PUT /box/l", "", copySource, "box/k?versionId="+marker)
	c.refused("NoSuchKey", c.owner, "PUT /box/k", "", "If-Match", posted.Get("ETag"))
	second := c.version("PUT /box/k", "second", "If-None-Match", "*")
	c.refused("PreconditionFailed", c.owner, "DELETE /box/k?versionId="+second, "", "If-Match", posted.Get("ETag"))
	c.ok(c.owner, "GET /box/k?versionId="+first, "", "If-Match", posted.Get("ETag"))

	upload := c.upload("/box/k")
	part := c.ok(c.owner, "PUT "+upload+"&partNumber=1", "", copySource, "box/k?versionId="+first)
	completed := c.version("POST "+upload, completion(part.first("ETag")))
	copied := c.ok(c.owner, "PUT /box/k", "", copySource, "box/k?versionId="+second)
	require.Equal(t, first+second, part.Get(copySource+"-Version-Id")+copied.Get(copySource+"-Version-Id"))
	require.Equal(t, completed, c.version("POST "+upload, completion(part.first("ETag"))), "a repetition")
	require.Equal(t, "second", c.ok(c.owner, "GET /box/k", "").body)
	require.Equal(t, "posted", c.ok(c.owner, "GET /box/k?versionId="+completed, "").body)
	require.Equal(t, []string{copied.Get(versionHeader), completed, second, marker, first},
		c.ok(c.owner, "GET /box?versions", "").all("VersionId"))

	c.ok(c.owner, "PUT /box/k?tagging&versionId="+first, nested("a", "T", "TagSet", "Tag", "Key"))
	require.Equal(t, "a", c.ok(c.owner, "GET /box/k?tagging&versionId="+first, "").first("Key"))
	require.Empty(t, c.ok(c.owner, "GET /box/k?tagging", "").all("Key"))
	c.refused("IllegalVersioningConfigurationException", c.owner, "PUT /box?versioning", "<V/>")
}

func TestRightsToVersions(t *testing.T) {
	c := newCloud(t)
	partner := c.User("member", "")
	to := "id=" + string(partner.Project)
	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Grant-Read", "uri="+allUsers, "X-Amz-Grant-Write", to)
	c.ok(c.owner, "PUT /box/k", "private")
	c.ok(anonymous, "GET /box?versions", "")
	c.ok(partner, "DELETE /box/l?versionId=null", "")
	c.setVersioning("Enabled")
	shared := c.version("PUT /box/k", "shared", "X-Amz-Grant-Read", to)
	public := c.version("PUT /box/k", "public", "X-Amz-Acl", "public-read")
	c.ok(anonymous, "GET /box/k?versionId="+public, "")
	c.refused("AccessDenied", anonymous, "GET /box/k?versionId=null", "")
	c.refused("AccessDenied", anonymous, "GET /box?versions", "")
	c.ok(partner, "DELETE /box/k", "")
	c.refused("AccessDenied", anonymous, "GET /box/k?versionId="+public, "")
	c.refused("AccessDenied", partner, "PUT /box/l", "", copySource, "box/k?versionId="+public)
	c.ok(partner, "GET /box/k?versionId="+shared, "")
	c.refused("AccessDenied", partner, "DELETE /box/k?versionId="+shared, "")
	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Acl", "private")
	require.Empty(t, c.refused("AccessDenied", partner, "GET /box/k", "").Get(markerHeader))
}

func TestVersionsCountInQuotas(t *testing.T) {
	c := newCloud(t, func(l *objects.Limits) { l.Objects, l.Bytes = 2, 10 })
	c.ok(c.owner, "PUT /box/k", "123456")
	c.setVersioning("Enabled")
	c.refused("QuotaExceeded", c.owner, "PUT /box/k", "12345")
	c.ok(c.owner, "PUT /box/k", "1234")
	marker := c.version("DELETE /box/k", "")
	c.refused("QuotaExceeded", c.owner, "DELETE /box/k", "")
	c.refused("QuotaExceeded", c.owner, "DELETE /box/never", "")
	c.ok(c.owner, "DELETE /box/k?versionId="+marker, "")
	c.setVersioning("Suspended")
	c.ok(c.owner, "PUT /box/k", "654321")
	c.awaitFiles(2)
}

func TestExpiryOfVersions(t *testing.T) {
	c := newCloud(t)
	const day = 24 * time.Hour
	c.setVersioning("Enabled")
	setRule := func(rule string) {
		c.ok(c.owner, "PUT /box?lifecycle", nested("<Status>Enabled</Status><Prefix>k</Prefix>"+rule, "L", "Rule"))
	}
	left := func(after time.Duration, meanwhile ...string) []string {
		r := c.Core.Stale()
		for _, line := range meanwhile {
			c.ok(c.owner, line, "")
		}
		require.NoError(t, s3.Expire(t.Context(), r, c.Core, c.Now().Add(after)))
		return c.ok(c.owner, "GET /box?versions&prefix=k", "").all("VersionId")
	}
	ids := []string{c.version("PUT /box/k", "x")}
	c.Pass(10 * day)
	for range 4 {
		ids = slices.Insert(ids, 0, c.version("PUT /box/k", "x"))
		c.ok(c.owner, "PUT /box/other", "x")
	}
	const noncurrent, inADay = "NoncurrentVersionExpiration", "<NoncurrentDays>1</NoncurrentDays>"
	setRule(nested(inADay+nested("2", "NewerNoncurrentVersions"), noncurrent))
	require.Equal(t, ids, left(day), "the days begin when a version is superseded")
	require.Equal(t, ids[:3], left(2*day))
	setRule(nested(inADay, noncurrent))
	require.Equal(t, ids[1:2], left(2*day, "DELETE /box/k?versionId="+ids[0]), "it has become current")

	setRule(nested("1", "Expiration", "Days"))
	hidden := left(2 * day)
	require.Equal(t, ids[1:2], hidden[1:])
	require.Equal(t, hidden, left(9*day), "a marker stays while it hides a version")
	c.refused("NoSuchKey", c.owner, "GET /box/k", "")
	setRule(nested("true", "Expiration", "ExpiredObjectDeleteMarker") + nested(inADay, noncurrent))
	require.Equal(t, hidden[:1], left(9*day))
	require.Empty(t, left(0))
	c.awaitFiles(4)
}

func TestUploadThatBeganBeforeVersioningNamesItsVersion(t *testing.T) {
	c := newCloud(t)
	c.ok(c.owner, "PUT /box/k", "old")
	finish := c.held(c.request(c.owner, "PUT /box/k", "new"))
	c.setVersioning("Enabled")
	id := finish().Get(versionHeader)
	require.Equal(t, []string{id, "null"}, c.ok(c.owner, "GET /box?versions", "").all("VersionId"))
}
