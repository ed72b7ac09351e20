<?php
// SPDX-License-Identifier: Apache-2.0
// Settings of SimpleSAMLphp for tests. Package simplesaml passes what differs between tests as JSON.
$test = json_decode(getenv('SIMPLESAML_TEST'), true);
$config = [
    'baseurlpath' => $test['url'] . '/',
    'certdir' => $test['dir'] . '/',
    'tempdir' => $test['dir'] . '/tmp',
    'datadir' => $test['dir'] . '/',
    'loggingdir' => $test['dir'] . '/',
    'metadatadir' => __DIR__ . '/metadata/',
    'attributenamemapdir' => '/etc/simplesamlphp/attributemap/',
    'secretsalt' => 'a salt for tests',
    'auth.adminpassword' => bin2hex(random_bytes(16)),
    'timezone' => 'UTC',
    'logging.handler' => 'errorlog',
    'logging.level' => SimpleSAML\Logger::WARNING,
    'enable.saml20-idp' => true,
    'module.enable' => ['exampleauth' => true, 'core' => true, 'saml' => true],
    'session.phpsession.savepath' => $test['dir'] . '/tmp',
    'session.duration' => $test['session_seconds'],
    'session.cookie.secure' => false,
    'session.cookie.samesite' => null,
    'store.type' => 'phpsession',
    'metadata.sources' => [['type' => 'flatfile']],
];
