//go:build linux

package vnet

import "encoding/binary"

// Places in the headers of IPv4 and TCP, and TCP's flags.
const (
	ipBytes, tcpBytes   = 20, 20
	ipTotal, ipSource   = 2, 12
	tcpSeq, tcpAck      = 4, 8
	tcpOffset, tcpFlags = 12, 13

	flagFIN, flagSYN, flagRST, flagACK = 0x01, 0x02, 0x04, 0x10
)

// resetOf returns the packet with which a host refuses a TCP segment (RFC 9293, 3.10.7.1). It returns nil for a reset, a
// fragment and other protocols. The packet is one that endOf has accepted.
func resetOf(packet []byte) []byte {
	head := 4 * int(packet[0]&0xf)
	fragment := binary.BigEndian.Uint16(packet[6:]) & 0x3fff
	if protocolOf(packet) != TCP || fragment != 0 || head < ipBytes || len(packet) < head+tcpBytes {
		return nil
	}
	segment := packet[head:]
	flags := segment[tcpFlags]
	if flags&flagRST != 0 {
		return nil
	}
	reset := make([]byte, ipBytes+tcpBytes)
	reset[0] = 0x45      // version and length
	reset[8] = 64        // time to live
	reset[9] = byte(TCP) // protocol
	binary.BigEndian.PutUint16(reset[ipTotal:], uint16(len(reset)))
	copy(reset[ipSource:], packet[ipSource+4:ipSource+8])
	copy(reset[ipSource+4:], packet[ipSource:ipSource+4])
	binary.BigEndian.PutUint16(reset[10:], checksum(0, reset[:ipBytes]))

	answer := reset[ipBytes:]
	copy(answer, segment[2:4])
	copy(answer[2:], segment[:2])
	answer[tcpOffset] = tcpBytes / 4 << 4
	if flags&flagACK != 0 {
		copy(answer[tcpSeq:], segment[tcpAck:tcpAck+4])
		answer[tcpFlags] = flagRST
	} else {
		length := uint32(len(segment)) - 4*uint32(segment[tcpOffset]>>4)
		for _, counted := range []byte{flagSYN, flagFIN} {
			if flags&counted != 0 {
				length++
			}
		}
		binary.BigEndian.PutUint32(answer[tcpAck:], binary.BigEndian.Uint32(segment[tcpSeq:])+length)
		answer[tcpFlags] = flagRST | flagACK
	}
	pseudo := uint32(TCP) + tcpBytes
	for i := ipSource; i < ipBytes; i += 2 {
		pseudo += uint32(binary.BigEndian.Uint16(reset[i:]))
	}
	binary.BigEndian.PutUint16(answer[16:], checksum(pseudo, answer))
	return reset
}

// checksum is the one of IPv4 and TCP, of an even number of bytes, added to a sum.
func checksum(sum uint32, b []byte) uint16 {
	for i := 0; i < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
