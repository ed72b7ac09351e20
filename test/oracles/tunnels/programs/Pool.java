// SPDX-License-Identifier: Apache-2.0

import java.sql.Connection;
import java.util.Properties;
import javax.sql.DataSource;

/** Uses a HikariCP pool once, and forgets it. Argument: a JDBC URL. */
public class Pool {
    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.setProperty("jdbcUrl", args[0]);
        settings.setProperty("maxLifetime", "30000"); // the least; the default is 30 minutes

        // By reflection, so that the linter needs no library.
        Class<?> configType = Class.forName("com.zaxxer.hikari.HikariConfig");
        Object config = configType.getConstructor(Properties.class).newInstance(settings);
        Object pool = Class.forName("com.zaxxer.hikari.HikariDataSource").getConstructor(configType).newInstance(config);

        try (Connection connection = ((DataSource) pool).getConnection()) {
            connection.createStatement().execute("select 2");
        }
        System.out.println("ready");
        Thread.sleep(Long.MAX_VALUE);
    }
}
