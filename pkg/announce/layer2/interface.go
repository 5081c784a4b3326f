package layer2

import (
	"encoding/binary"
	"errors"
	"net"
	"slices"

	"github.com/mdlayher/netlink"
	"github.com/mdlayher/netlink/nlenc"
	"golang.org/x/sys/unix"
)

// interfaceByName asks the kernel for one interface. net.InterfaceByName would list all interfaces of the node, of
// which each pod has one, and so delay the first announcement of a failover. Only FlagUp and FlagRunning are set in the
// result's flags.
func interfaceByName(name string) (*net.Interface, error) {
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()

	byName, err := netlink.MarshalAttributes([]netlink.Attribute{{Type: unix.IFLA_IFNAME, Data: nlenc.Bytes(name)}})
	if err != nil {
		return nil, err
	}
	answers, err := conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.RTM_GETLINK, Flags: netlink.Request},
		Data:   append(make([]byte, unix.SizeofIfInfomsg), byName...),
	})
	if errors.Is(err, unix.ENODEV) {
		return nil, errors.New("the interface does not exist")
	}
	if err != nil {
		return nil, err
	}

	if len(answers) != 1 || len(answers[0].Data) < unix.SizeofIfInfomsg {
		return nil, errors.New("the kernel did not describe the interface")
	}
	return parseInterface(name, answers[0].Data)
}

// parseInterface reads a struct ifinfomsg and the attributes behind it (rtnetlink(7)).
func parseInterface(name string, message []byte) (*net.Interface, error) {
	ifi := &net.Interface{Name: name, Index: int(binary.NativeEndian.Uint32(message[4:]))}
	flags := binary.NativeEndian.Uint32(message[8:])
	if flags&unix.IFF_UP != 0 {
		ifi.Flags |= net.FlagUp
	}
	if flags&unix.IFF_RUNNING != 0 {
		ifi.Flags |= net.FlagRunning
	}

	attributes, err := netlink.NewAttributeDecoder(message[unix.SizeofIfInfomsg:])
	if err != nil {
		return nil, err
	}
	// An all-zero hardware address, which the loopback interface has, counts as no address.
	isSet := func(b byte) bool { return b != 0 }
	for attributes.Next() {
		if attributes.Type() == unix.IFLA_ADDRESS && slices.ContainsFunc(attributes.Bytes(), isSet) {
			ifi.HardwareAddr = attributes.Bytes()
		}
	}
	return ifi, attributes.Err()
}
