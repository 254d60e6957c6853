//go:build aws

// AWS's client of EC2 takes minutes to compile. So the tests that check the shapes with it need the tag aws.

package ec2

import (
	"context"
	"errors"
	"net/http"
	"testing"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	awsec2 "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"
	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/ssh"

	"github.com/kilonova-cloud/kilonova/server/aws/sdktest"
	"github.com/kilonova-cloud/kilonova/server/identity/api/awstest"
)

// config has no source of credentials but the user's key, so nothing probes a metadata address.
func (c *cloud) config(u awstest.User) sdk.Config {
	return sdk.Config{Region: "us-east-1", BaseEndpoint: &c.Endpoint, RetryMaxAttempts: 1,
		HTTPClient: sdktest.Client{HTTP: &http.Client{Transport: &http.Transport{}}},
		Credentials: sdk.CredentialsProviderFunc(func(context.Context) (sdk.Credentials, error) {
			return sdk.Credentials{AccessKeyID: u.Access, SecretAccessKey: u.Secret}, nil
		})}
}

func (c *cloud) client(u awstest.User) *awsec2.Client { return awsec2.NewFromConfig(c.config(u)) }

// must calls a method of the SDK, and requires that it succeeds.
func must[In, Out, Option any](t *testing.T, method func(context.Context, *In, ...Option) (*Out, error), in *In) *Out {
	t.Helper()
	out, err := method(t.Context(), in)
	require.NoError(t, err)
	return out
}

// fails requires that a method of the SDK fails with a code.
func fails[In, Out, Option any](t *testing.T, code string, method func(context.Context, *In, ...Option) (*Out, error),
	in *In) {
	t.Helper()
	_, err := method(t.Context(), in)
	refusal, ok := errors.AsType[smithy.APIError](err)
	require.True(t, ok, "want %s, got %v", code, err)
	require.Equal(t, code, refusal.ErrorCode(), refusal.ErrorMessage())
}

func tagsFor(resourceType types.ResourceType, key, value string) []types.TagSpecification {
	return []types.TagSpecification{{ResourceType: resourceType, Tags: []types.Tag{{Key: &key, Value: &value}}}}
}

func filterBy(name string, values ...string) []types.Filter {
	return []types.Filter{{Name: &name, Values: values}}
}

func TestSDKAccount(t *testing.T) {
	c := newCloud(t)
	e := c.client(c.member)
	require.Contains(t, *must(t, sts.NewFromConfig(c.config(c.member)).GetCallerIdentity, nil).Arn, ":user/aws-")
	fails(t, "InvalidAction", sts.NewFromConfig(c.config(c.member)).GetSessionToken, nil)
	require.Equal(t, "us-east-1", *must(t, e.DescribeRegions, nil).Regions[0].RegionName)
	found := must(t, e.DescribeAvailabilityZones, &awsec2.DescribeAvailabilityZonesInput{
		Filters: filterBy("state", "available")})
	require.Len(t, found.AvailabilityZones, 1)
}

func TestSDKKeyPairs(t *testing.T) {
	c := newCloud(t)
	e := c.client(c.member)
	for kind, lengths := range map[types.KeyType][2]int{"rsa": {59, 47}, "ed25519": {44, 44}} {
		name := string(kind)
		made := must(t, e.CreateKeyPair, &awsec2.CreateKeyPairInput{KeyName: &name, KeyType: kind,
			TagSpecifications: tagsFor("key-pair", "k", name)})
		private, err := ssh.ParsePrivateKey([]byte(*made.KeyMaterial))
		require.NoError(t, err)
		public := ssh.MarshalAuthorizedKey(private.PublicKey())
		key := must(t, e.DescribeKeyPairs, &awsec2.DescribeKeyPairsInput{Filters: filterBy("tag:k", name),
			IncludePublicKey: new(true)}).KeyPairs[0]
		require.Equal(t, []any{string(public), kind, made.KeyFingerprint, made.KeyPairId},
			[]any{*key.PublicKey + "\n", key.KeyType, key.KeyFingerprint, key.KeyPairId})
		require.False(t, key.CreateTime.IsZero())
		in := &awsec2.ImportKeyPairInput{KeyName: &name, PublicKeyMaterial: public}
		fails(t, "InvalidKeyPair.Duplicate", e.ImportKeyPair, in)
		must(t, e.DeleteKeyPair, &awsec2.DeleteKeyPairInput{KeyName: &name})
		require.Equal(t, lengths, [2]int{len(*made.KeyFingerprint), len(*must(t, e.ImportKeyPair, in).KeyFingerprint)})
	}
	fails(t, "InvalidKey.Format", e.ImportKeyPair, &awsec2.ImportKeyPairInput{KeyName: new("bad"),
		PublicKeyMaterial: []byte("no key")})
}
