package driver

import (
	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

func consoleEndpointRequestToProto(in *ConsoleEndpointRequest) *driverpb.ConsoleEndpointRequest {
	if in == nil {
		return nil
	}
	return &driverpb.ConsoleEndpointRequest{
		InstanceId: in.InstanceID,
		Kind:       string(in.Kind),
	}
}

func consoleEndpointRequestFromProto(in *driverpb.ConsoleEndpointRequest) *ConsoleEndpointRequest {
	if in == nil {
		return nil
	}
	return &ConsoleEndpointRequest{
		InstanceID: in.InstanceId,
		Kind:       ConsoleKind(in.Kind),
	}
}

func consoleEndpointToProto(in *ConsoleEndpoint) *driverpb.ConsoleEndpointResponse {
	if in == nil {
		return nil
	}
	return &driverpb.ConsoleEndpointResponse{
		Host:     in.Host,
		Port:     int64(in.Port),
		TlsPort:  int64(in.TLSPort),
		Socket:   in.Socket,
		Password: in.Password,

		Preconnection: in.Preconnection,
		WebSocketUrl:  in.WebSocketURL,
		Thumbprint:    in.Thumbprint,
	}
}

func consoleEndpointFromProto(in *driverpb.ConsoleEndpointResponse) *ConsoleEndpoint {
	if in == nil {
		return nil
	}
	return &ConsoleEndpoint{
		Host:     in.Host,
		Port:     int(in.Port),
		TLSPort:  int(in.TlsPort),
		Socket:   in.Socket,
		Password: in.Password,

		Preconnection: in.Preconnection,
		WebSocketURL:  in.WebSocketUrl,
		Thumbprint:    in.Thumbprint,
	}
}
