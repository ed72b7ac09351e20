<?php
// SPDX-License-Identifier: Apache-2.0
$metadata['__DYNAMIC:1__'] = [
    'host' => '__DEFAULT__',
    'privatekey' => 'idp.key',
    'certificate' => 'idp.crt',
    'auth' => 'users',
    'authproc' => [
        3 => ['class' => 'saml:AttributeNameID', 'attribute' => 'uid', 'Format' => 'urn:oasis:names:tc:SAML:2.0:nameid-format:persistent'],
    ],
];
if (json_decode(getenv('SIMPLESAML_TEST'), true)['post_only']) {
    $post = 'urn:oasis:names:tc:SAML:2.0:bindings:HTTP-POST';
    $metadata['__DYNAMIC:1__'] += ['SingleSignOnServiceBinding' => $post, 'SingleLogoutServiceBinding' => $post];
}
