<?php
// SPDX-License-Identifier: Apache-2.0
$post = 'urn:oasis:names:tc:SAML:2.0:bindings:HTTP-POST';
$redirect = 'urn:oasis:names:tc:SAML:2.0:bindings:HTTP-Redirect';
foreach (json_decode(getenv('SIMPLESAML_TEST'), true)['agents'] as $agent) {
    $metadata[$agent['entity_id']] = [
        'AssertionConsumerService' => [['index' => 0, 'Binding' => $post, 'Location' => $agent['redirect_url']]],
        'SingleLogoutService' => [['Binding' => $agent['post_logout'] ? $post : $redirect, 'Location' => $agent['logout_url']]],
        'certData' => $agent['certificate'],
        'validate.authnrequest' => true,
        'validate.logout' => true,
        'sign.logout' => true,
        'assertion.encryption' => $agent['encrypt'],
        'NameIDFormat' => 'urn:oasis:names:tc:SAML:2.0:nameid-format:persistent',
    ];
}
