package safex509

// smallBytes is the size up to which trust anchors and revocation lists are of size class 0.
const smallBytes = 16 << 10

// SizeClass returns a bound in KiB for the trust anchors or the revocation list in a Secret's data: 0 for up
// to 16 KiB, and otherwise 64, 256, 1024 and so on. It does not depend on private keys or other values.
func SizeClass(data map[string][]byte) int {
	size := 0
	for _, key := range []string{"ca.crt", "root-cert.pem", "tls.crt", "cert-chain.pem", "crl.pem", "ca.crl"} {
		size = max(size, len(data[key]))
	}
	if size <= smallBytes {
		return 0
	}
	class := smallBytes
	for class < size {
		class *= 4
	}
	return class >> 10
}
