package driver

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

func (s *hosts) AttachInterface(ctx context.Context, in *driverpb.InterfaceRequest) (*driverpb.AttachedDevice, error) {
	req := interfaceRequestFromProto(in)
	return ask(ctx, s, guest(in.Ref), func(d Driver) (*driverpb.AttachedDevice, error) {
		if err := admitDevices(ctx, d, "AttachInterface", []Interface{req.Interface}, nil); err != nil {
			return nil, err
		}
		out, err := d.AttachInterface(ctx, req)
		return deviceToProto(out), err
	})
}

func (s *hosts) DetachInterface(ctx context.Context, in *driverpb.InterfaceRequest) (*driverpb.Empty, error) {
	return act(ctx, s, guest(in.Ref), func(d Driver) error {
		return d.DetachInterface(ctx, interfaceRequestFromProto(in))
	})
}

func (s *hosts) UpdateInterface(ctx context.Context, in *driverpb.InterfaceRequest) (*driverpb.Empty, error) {
	req := interfaceRequestFromProto(in)
	return act(ctx, s, guest(in.Ref), func(d Driver) error {
		updater, ok := d.(InterfaceUpdater)
		if !ok {
			return Errorf(KindNotSupported, "this driver does not support %s", MethodUpdateInterface)
		}
		nic := &req.Interface
		if nic.Kind() != InterfaceSwitchPort {
			return wrong("interface "+nic.ID, "kind", nic.Kind(), string(InterfaceSwitchPort))
		}
		err := cmp.Or(checkDeviceID("interface", nic.ID), nic.SwitchPort.Filter.validate("interface "+nic.ID))
		if err != nil {
			return err
		}
		return updater.UpdateInterface(ctx, req)
	})
}

func (s *hosts) ResetLinks(ctx context.Context, in *driverpb.InstanceID) (*driverpb.Empty, error) {
	return act(ctx, s, guest(in), func(d Driver) error {
		resetter, ok := d.(LinkResetter)
		if !ok {
			return Errorf(KindNotSupported, "this driver does not support %s", MethodResetLinks)
		}
		return resetter.ResetLinks(ctx, in.InstanceId)
	})
}
