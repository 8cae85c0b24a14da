// The recommended rules, for the modules of the web page. tools/check_new_files.sh runs them.
module.exports = [require('@eslint/js').configs.recommended, { languageOptions: { globals: require('globals').browser } }]
