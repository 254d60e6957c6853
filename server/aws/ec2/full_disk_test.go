package ec2

import (
	"context"
	"net/http"
	"strings"
	"testing"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

// fullDisk is a core that refuses what users add to the state, as a server does whose disk is full.
type fullDisk struct{ nomadlike.Core }

func (c fullDisk) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if w := nomadlike.UserWriteOf(ctx); w != nil && !w.Admitted.Load() {
		return 0, nil, structs.Errorf(structs.KindNoCapacity, "the disks are full")
	}
	return c.Core.Propose(ctx, typ, body)
}

func TestActionDecidesWhatPassesAFullDisk(t *testing.T) {
	c := newCloud(t)
	vpc := c.ok(c.member, "CreateVpc", "CidrBlock", "10.0.0.0/16").first("vpcId")
	c.ok(c.member, "CreateTags", "ResourceId.1", vpc, "Tag.1.Key", "a")
	c.o.Core = fullDisk{c.o.Core}
	c.Start(httpapi.Options{}, Services(c.o)...)

	query := "?Action=CreateTags&ResourceId.1=" + vpc + "&Tag.1.Key=b&Version=2016-11-15"
	get, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.Endpoint+query, strings.NewReader(""))
	require.NoError(t, err)
	keys := sdk.Credentials{AccessKeyID: c.member.Access, SecretAccessKey: c.member.Secret}
	err = v4.NewSigner().SignHTTP(t.Context(), keys, get, awssign.Hash(nil), "ec2", "any-region-1", c.Now())
	require.NoError(t, err)
	require.Contains(t, c.send(get).body, "the disks are full")

	c.ok(c.member, "DeleteTags", "ResourceId.1", vpc, "Tag.1.Key", "a")
}
