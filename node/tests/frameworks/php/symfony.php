<?php
// Loads Debian's Symfony, and its tests from the current folder.
require_once 'Symfony/Component/Cache/autoload.php';
require_once 'Cache/IntegrationTests/autoload.php';
require_once 'Predis/autoload.php';

spl_autoload_register(function ($class) {
    if (str_contains($class, '\\Tests\\') && is_file($file = 'src/' . strtr($class, '\\', '/') . '.php')) {
        require_once $file;
    }
});
