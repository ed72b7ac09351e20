// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"testing"
)

// Older Go, Chromium, Firefox and Safari all ask for certificate timestamps, and none has signature_algorithms_cert.
func TestOlderGoIsToldFromBrowsers(t *testing.T) {
	var (
		web    = []string{"h2", "http/1.1"}
		socket = []string{"http/1.1"}

		tls13   = []uint16{0x1301, 0x1302, 0x1303}
		firefox = []uint16{0x1301, 0x1303, 0x1302, 0xc02b, 0xc02f, 0xcca9, 0xcca8, 0xc02c, 0xc030, 0xc00a, 0xc013,
			0xc014, 0x9c, 0x9d, 0x2f, 0x35}
		chromium = []uint16{0x0a0a, 0x1301, 0x1302, 0x1303, 0xc02b, 0xc02f, 0xc02c, 0xc030, 0xcca9, 0xcca8, 0xc013,
			0xc014, 0x9c, 0x9d, 0x2f, 0x35}
		olderGo = []uint16{0xc02b, 0xc02f, 0xc02c, 0xc030, 0xcca9, 0xcca8, 0xc009, 0xc013, 0xc00a, 0xc014, 0x9c, 0x9d,
			0x2f, 0x35, 0xc012, 0x0a, 0x1301, 0x1302, 0x1303}
	)

	for _, tc := range []struct {
		name                     string
		asked                    bool
		alpn                     []string
		cipherSuites, extensions []uint16
	}{
		// These were recorded from Debian's packages.
		{"Firefox 153", false, web, firefox,
			[]uint16{0, 23, 65281, 10, 11, 35, 16, 5, 34, 18, 51, 43, 13, 45, 28, 27, 65037}},
		{"Firefox 153, resumed", false, web, firefox,
			[]uint16{0, 23, 65281, 10, 11, 16, 5, 34, 18, 51, 43, 13, 45, 28, 27, 65037, 41}},
		{"Firefox 153, websocket", false, socket, firefox,
			[]uint16{0, 23, 65281, 10, 11, 35, 16, 5, 34, 18, 51, 43, 13, 45, 28, 65037}},
		{"Firefox 153, resumed websocket", false, socket, firefox,
			[]uint16{0, 23, 65281, 10, 11, 16, 5, 34, 18, 51, 43, 13, 45, 28, 65037, 41}},
		{"Firefox 153 without TLS 1.2", false, web, firefox[:3],
			[]uint16{0, 23, 65281, 10, 35, 16, 5, 34, 18, 51, 43, 13, 45, 28, 27, 65037}},
		{"Chromium 156", false, web, chromium,
			[]uint16{35466, 27, 65037, 51, 0, 11, 45, 17613, 16, 51764, 13, 23, 18, 43, 5, 65281, 35, 10, 23130}},
		{"Chromium 156, resumed", false, web, chromium,
			[]uint16{47802, 23, 65281, 18, 11, 13, 65037, 0, 17613, 51, 35, 45, 43, 16, 27, 5, 10, 51764, 2570, 41}},
		{"Chromium 156, websocket", false, socket, chromium,
			[]uint16{60138, 5, 35, 51764, 0, 45, 65281, 16, 65037, 23, 11, 13, 10, 27, 43, 18, 51, 51914}},
		{"Chromium 156, resumed websocket", false, socket, chromium,
			[]uint16{43690, 45, 0, 11, 13, 5, 35, 43, 27, 23, 65037, 65281, 18, 16, 51, 51764, 10, 47802, 41}},
		{"rclone and git-lfs with Go 1.19", true, web, olderGo,
			[]uint16{0, 5, 10, 11, 13, 65281, 16, 18, 43, 51}},

		// These follow published descriptions, with fewer cipher suites. Safari has GREASE only since version 14.
		{"Safari 12", false, web, []uint16{0xc02c, 0xc02b, 0x2f, 0x0a},
			[]uint16{65281, 0, 23, 13, 5, 13172, 18, 16, 11, 10}},
		{"Safari 13", false, web, []uint16{0x1301, 0x1302, 0x1303, 0xc02c, 0x0a},
			[]uint16{65281, 0, 23, 13, 5, 18, 16, 11, 51, 45, 43, 10, 21}},
		{"Safari 14", false, web, []uint16{0x2a2a, 0x1301, 0x1302, 0x1303, 0xc02c, 0x0a},
			[]uint16{2570, 0, 23, 65281, 10, 11, 16, 5, 13, 18, 51, 45, 43, 6682, 21}},
		{"Firefox 145 on Android", false, web, []uint16{0x1301, 0x1303, 0x1302, 0xc02b, 0x35},
			[]uint16{0, 23, 65281, 10, 11, 35, 16, 5, 34, 51, 43, 13, 45, 28, 27, 65037}},

		// These vary the recorded hello of Go.
		{"older Go with a session cache", true, web, olderGo,
			[]uint16{0, 5, 10, 11, 35, 13, 65281, 23, 16, 18, 43, 51, 45}},
		{"older Go without TLS 1.2", true, web, tls13, []uint16{0, 5, 10, 11, 13, 65281, 23, 16, 18, 43, 51}},
		{"no cipher suites", false, web, nil, []uint16{0, 5, 10, 11, 13, 65281, 16, 18, 43, 51}},
	} {
		hello := &tls.ClientHelloInfo{CipherSuites: tc.cipherSuites, Extensions: tc.extensions, SupportedProtos: tc.alpn}
		if isProgram(hello) != tc.asked {
			t.Errorf("%s: asked for a certificate is %t", tc.name, !tc.asked)
		}
	}
}
