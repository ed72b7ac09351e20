// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

// This file explains why crypto/tls refuses files as CAs and key stores hand them out. Its own errors only say that
// it found no PEM data, or that the key doesn't match.

// Load is tls.X509KeyPair, but its error names the cause and how to fix it.
func (p Pair) Load() (tls.Certificate, error) {
	cert, err := tls.X509KeyPair(p.Certificate, p.Key)
	if err == nil {
		return cert, nil
	}

	if cause := CheckFormat(p.Certificate); cause != nil {
		return cert, fmt.Errorf("the certificate file %w", cause)
	}
	if cause := CheckFormat(p.Key); cause != nil {
		return cert, fmt.Errorf("the key file %w", cause)
	}

	for i, block := range blocksOf(p.Certificate, "CERTIFICATE") {
		if _, mismatch := tls.X509KeyPair(pem.EncodeToMemory(block), p.Key); mismatch == nil {
			return cert, fmt.Errorf("the key belongs to certificate %d in the file; put that one first, "+
				"followed by its issuers", i+1)
		}
	}
	return cert, err
}

// CheckFormat returns why a file of certificates or keys can't be read, or nil if it doesn't know. The error continues
// a sentence that begins with the name of the file.
func CheckFormat(file []byte) error {
	if !bytes.Contains(file, []byte("-----BEGIN")) {
		return checkBinary(file)
	}
	if bytes.Contains(file, []byte("----------BEGIN")) {
		return errors.New("has an END and a BEGIN on one line; add a line break between them")
	}
	if isCut(file) {
		return errors.New("has a PEM block that is truncated, indented, or corrupt; copy it again")
	}

	for _, block := range blocksOf(file, "") {
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY", strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return errors.New("has a key that is encrypted with a password; decrypt it with: openssl pkey -in FILE -out NEW")
		case block.Type == "PKCS7":
			return errors.New("is in PKCS #7 format (.p7b); convert it with: openssl pkcs7 -print_certs -in FILE -out NEW")
		}
	}
	return nil
}

// checkBinary recognizes the formats that are DER without PEM around it.
func checkBinary(file []byte) error {
	var outer, first asn1.RawValue
	if _, err := asn1.Unmarshal(file, &outer); err != nil || outer.Tag != asn1.TagSequence {
		return nil
	}
	if _, err := asn1.Unmarshal(outer.Bytes, &first); err != nil {
		return nil
	}

	const pfxVersion = "\x03" // RFC 7292, section 4; keys have lower versions
	_, notCertificate := x509.ParseCertificates(file)
	switch {
	case notCertificate == nil:
		return errors.New("is binary (DER); convert it with: openssl x509 -inform der -in FILE -out NEW")
	case first.Tag == asn1.TagOID:
		return errors.New("is in binary PKCS #7 format (.p7b); convert it with: " +
			"openssl pkcs7 -inform der -print_certs -in FILE -out NEW")
	case first.Tag == asn1.TagInteger && string(first.Bytes) == pfxVersion:
		return errors.New("is in PKCS #12 format (.pfx, .p12); convert it with: openssl pkcs12 -nodes -in FILE -out NEW")
	}
	return errors.New("is binary (DER); if it is a key, convert it with: openssl pkey -inform der -in FILE -out NEW")
}

// blocksOf returns the PEM blocks of a type. The empty type means all.
func blocksOf(file []byte, blockType string) (list []*pem.Block) {
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		if blockType == "" || block.Type == blockType {
			list = append(list, block)
		}
	}
	return list
}
