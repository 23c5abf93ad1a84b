"""The plugins that let pytest run the trials. pytest.ini loads them."""
