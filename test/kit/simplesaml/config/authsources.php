<?php
// SPDX-License-Identifier: Apache-2.0
// Each user's password is "any".
$config = ['users' => ['exampleauth:UserPass']];
foreach (json_decode(getenv('SIMPLESAML_TEST'), true)['users'] as $name => $attributes) {
    $config['users'][$name . ':any'] = $attributes + ['uid' => [$name]];
}
