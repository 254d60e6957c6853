package ec2

import (
	"net/url"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestForm(t *testing.T) {
	t.Parallel()
	type input struct {
		ImageID    string `form:",required"`
		Count      *int
		Groups     []string `form:"Group"`
		Monitoring struct {
			Enabled string `only:"false"`
		}
	}
	decode := func(text string) (in input, err error) {
		params, _ := url.ParseQuery(text)
		return in, decodeForm(params, &in)
	}
	in, err := decode("imageid=a&Group.10=c&Group.2=b&Count=0&Monitoring.Enabled=False")
	require.NoError(t, err)
	require.Equal(t, []any{"a", []string{"b", "c"}, 0}, []any{in.ImageID, in.Groups, *in.Count})
	for text, code := range map[string]string{"": "MissingParameter", "ImageId=": "MissingParameter",
		"ImageId=a&ImageId=b": "InvalidParameterValue", "ImageId=a&imageId=b": "InvalidParameterValue",
		"ImageId=%00": "InvalidParameterValue", "ImageId=%ff": "InvalidParameterValue",
		"ImageId=a&Count=x": "InvalidParameterValue", "ImageId=a&Count=4294967296": "InvalidParameterValue",
		"ImageId=a&Other=1": "UnknownParameter", "ImageId=a&ImageId.1=b": "UnknownParameter",
		"ImageId=a&Group.x=1": "UnknownParameter", "ImageId=a&Monitoring=1": "UnknownParameter",
		"ImageId=a&Monitoring.Enabled=true": "UnsupportedOperation"} {
		_, err := decode(text)
		require.Equal(t, code, codeOf(err), text)
	}
}

// FuzzForm decodes for every action. A refusal has a code.
func FuzzForm(f *testing.F) {
	f.Add("KeyName=a&TagSpecification.1.Tag.1.Key=k&TagSpecification.1.ResourceType=key-pair")
	f.Add("Filter.1.Name=a&Filter.1.Value.1=b&MaxResults=5&ResourceId=1&.=&..a=1")
	f.Fuzz(func(t *testing.T, text string) {
		params, _ := url.ParseQuery(text)
		for name, a := range actions {
			if err := decodeForm(params, reflect.New(a.input).Interface()); err != nil {
				require.NotEmpty(t, codeOf(err), "%s: %v", name, err)
			}
		}
	})
}
