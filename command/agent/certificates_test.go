package agent

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
)

func TestClientCertificatesEndWithTheirHoldersAccess(t *testing.T) {
	t.Parallel()
	r := startAgent(t, "")
	admin := r.tokenOf("admin")
	project := identities.ProjectByName(r.server.Stale(), "default", "admin").ID
	member := string(identities.RoleByName(r.server.Stale(), "", "member").ID)
	send := func(line, body string) string {
		got := r.request(line, body, admin)
		require.Less(t, got.status, 300, "%s: %s", line, got.body)
		return got.body
	}
	create := func(kind, name string) string {
		var made map[string]struct{ ID string }
		body := send("POST /identity/v3/"+kind+"s", `{"`+kind+`": {"name": "`+name+`", "domain_id": "default"}}`)
		require.NoError(t, json.Unmarshal([]byte(body), &made))
		return "/" + kind + "s/" + made[kind].ID
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	require.NoError(t, err)
	request := func(user, usage string) string {
		body, err := json.Marshal(api.IssueRequest{Name: "laptop", User: user, Usage: usage,
			CSR: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))})
		require.NoError(t, err)
		return string(body)
	}
	issue := func(user, usage string) string {
		var c api.IssuedCertificate
		require.NoError(t, json.Unmarshal([]byte(send("POST /v1/ca/certificates", request(user, usage))), &c))
		return c.ID
	}
	isRevoked := func(id string) bool {
		return authorities.GetCertificate(r.server.Stale(), project, id).RevokedAt != 0
	}
	grant := func(holder string) string {
		return "/identity/v3/projects/" + string(project) + holder + "/roles/" + member
	}

	users := map[string]string{}
	for _, name := range []string{"deleted", "disabled", "removed", "grouped", "stays"} {
		users[name] = create("user", name)
		send("PUT "+grant(users[name]), "")
	}
	group := create("group", "team")
	send("PUT "+grant(group), "")
	for _, name := range []string{"grouped", "stays"} {
		send("PUT /identity/v3"+group+users[name], "")
		send("DELETE "+grant(users[name]), "")
	}
	ending := []string{issue("deleted", ""), issue("deleted", ""), issue("disabled", ""), issue("removed", ""),
		issue("grouped", "")}
	lasting := []string{issue("", ""), issue("stays", ""), issue("deleted", "server"), issue("deleted", "signing")}
	require.Equal(t, http.StatusBadRequest, r.request("POST /v1/ca/certificates", request("demo", ""), admin).status,
		"demo has no role in this project")
	require.Equal(t, http.StatusForbidden,
		r.request("POST /v1/ca/certificates", request("admin", ""), r.tokenOf("demo")).status)

	send("DELETE /identity/v3"+users["deleted"], "")
	send("PATCH /identity/v3"+users["disabled"], `{"user": {"enabled": false}}`)
	send("DELETE "+grant(users["removed"]), "")
	send("DELETE /identity/v3"+group+users["grouped"], "")
	for _, id := range ending {
		require.Eventually(t, func() bool { return isRevoked(id) }, timeout, 10*time.Millisecond)
	}
	for _, id := range lasting {
		require.False(t, isRevoked(id))
	}
	block, _ := pem.Decode([]byte(authorities.Get(r.server.Stale(), project).CRL))
	crl, err := x509.ParseRevocationList(block.Bytes)
	require.NoError(t, err)
	require.Len(t, crl.RevokedCertificateEntries, len(ending))
}
