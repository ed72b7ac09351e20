// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"encoding/base64"
	"net/url"
	"slices"

	"github.com/beevik/etree"
	"github.com/crewjam/saml"

	"github.com/curfew-proxy/curfew/internal/report/page"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// endpoint returns the endpoint to which browsers take messages, or the zero value. It prefers HTTP-Redirect, which
// needs no page of ours, to HTTP-POST.
func endpoint(list []saml.Endpoint) saml.Endpoint {
	for _, binding := range []string{saml.HTTPRedirectBinding, saml.HTTPPostBinding} {
		if i := slices.IndexFunc(list, func(e saml.Endpoint) bool { return e.Binding == binding }); i >= 0 {
			return list[i]
		}
	}
	return saml.Endpoint{}
}

// checkEndpoint returns an error if browsers must not be sent to an endpoint.
func checkEndpoint(e saml.Endpoint) error {
	if err := jose.CheckEndpoint(e.Location); err != nil || e.ResponseLocation == "" {
		return err
	}
	return jose.CheckEndpoint(e.ResponseLocation)
}

// signOnService returns the provider's endpoint for sign-ins. The metadata must have been read.
func (s *state) signOnService() saml.Endpoint {
	return endpoint(s.sp.IDPMetadata.IDPSSODescriptors[0].SingleSignOnServices)
}

// logoutService returns the provider's endpoint for logout messages, and false if it has no usable one.
func (s *state) logoutService() (saml.Endpoint, bool) {
	if s.sp.IDPMetadata == nil {
		return saml.Endpoint{}, false
	}
	e := endpoint(s.sp.IDPMetadata.IDPSSODescriptors[0].SingleLogoutServices)
	return e, checkEndpoint(e) == nil
}

// posted returns the target at which a browser posts a signed message (SAML 2.0 Bindings, section 3.5). Field is
// SAMLRequest or SAMLResponse.
func posted(to, field string, message *etree.Element, relayState string) (string, error) {
	document, err := etree.NewDocumentWithRoot(message).WriteToBytes()
	if err != nil {
		return "", err
	}
	form := url.Values{field: {base64.StdEncoding.EncodeToString(document)}}
	if relayState != "" {
		form.Set("RelayState", relayState)
	}
	return page.Post(to, form), nil
}

// redirected returns the target for a result of the library's functions for HTTP-Redirect.
func redirected(to *url.URL, err error) (string, error) {
	if err != nil {
		return "", err
	}
	return to.String(), nil
}

// sendAuthnRequest signs a request, and returns the target that takes it to an endpoint.
func sendAuthnRequest(sp *saml.ServiceProvider, to saml.Endpoint, r *saml.AuthnRequest, state string) (string, error) {
	if to.Binding == saml.HTTPRedirectBinding {
		return redirected(r.Redirect(state, sp))
	}
	if err := sp.SignAuthnRequest(r); err != nil {
		return "", err
	}
	return posted(to.Location, "SAMLRequest", r.Element(), state)
}

// sendLogoutRequest returns the target that takes a signed request to an endpoint.
func (s *state) sendLogoutRequest(to saml.Endpoint, r *saml.LogoutRequest, state string) (string, error) {
	if to.Binding == saml.HTTPRedirectBinding {
		return redirected(s.sp.RedirectLogoutRequestURL(r, state))
	}
	return posted(to.Location, "SAMLRequest", r.Element(), state)
}

// sendLogoutResponse returns the target that takes the signed answer to the request with an ID to an endpoint.
func (s *state) sendLogoutResponse(to saml.Endpoint, id, relayState string, status saml.Status) (string, error) {
	if to.ResponseLocation != "" {
		to.Location = to.ResponseLocation
	}
	if to.Binding == saml.HTTPRedirectBinding {
		sp := s.sp // a copy: the library takes the address from the metadata, and ignores ResponseLocation
		idp := saml.IDPSSODescriptor{SingleLogoutServices: []saml.Endpoint{to}}
		sp.IDPMetadata = &saml.EntityDescriptor{EntityID: s.cfg.Issuer, IDPSSODescriptors: []saml.IDPSSODescriptor{idp}}
		return redirected(sp.MakeRedirectLogoutResponseWithStatus(id, relayState, status))
	}
	response, err := s.sp.MakeLogoutResponseWithStatus(to.Location, id, status)
	if err != nil {
		return "", err
	}
	return posted(to.Location, "SAMLResponse", response.Element(), relayState)
}
